{{- $name := include "halley.name" . }}
{{- $scope := dict "root" . }}
{{- with .Values.ingress }}
{{- if .enabled }}
{{- /* Signs of life come every 15 s: what matters is that nothing is held back, and that no proxy ends what is open. */}}
{{- $presets := dict "" dict
  "nginx" (dict
    "nginx.ingress.kubernetes.io/proxy-read-timeout" "3600"
    "nginx.ingress.kubernetes.io/proxy-send-timeout" "3600"
    "nginx.ingress.kubernetes.io/proxy-buffering" "off")
  "haproxy" (dict
    "haproxy.org/timeout-server" "1h"
    "haproxy.org/backend-config-snippet" "option http-no-delay\noption abortonclose") }}
{{- $byTLS := dict "" dict
  "nginx" (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS")
  "haproxy" (dict "haproxy.org/server-ssl" "true") }}
{{- $controller := .preset | default "" }}
{{- $preset := merge (dict) (index $presets $controller) (ternary dict (index $byTLS $controller) (empty $.Values.tls.httpSecret)) }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "halley.labels" $scope | nindent 4 }}
  {{- with merge (dict) (.annotations | default dict) $preset }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .tls }}
  tls: {{ toJson . }}
  {{- end }}
  rules:
    {{- range .hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          {{- /* Some versions of ingress-nginx refuse dots in a Prefix; the other means the same to them. */}}
          {{- range $.Values.ingress.paths | default (list "/") }}
          - path: {{ quote . }}
            pathType: {{ contains "." . | ternary "ImplementationSpecific" "Prefix" }}
            backend: { service: { name: {{ $name }}-http, port: { name: http } } }
          {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- with .Values.gateway }}
{{- if .enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "halley.labels" $scope | nindent 4 }}
spec:
  parentRefs: {{ toJson .parentRefs }}
  {{- with .hostnames }}
  hostnames: {{ toJson . }}
  {{- end }}
  rules:
    - matches:
        {{- range .paths | default (list "/") }}
        - path: { type: PathPrefix, value: {{ quote . }} }
        {{- end }}
      backendRefs: [{ name: {{ $name }}-http, port: {{ $.Values.service.http.port }} }]
      {{- if .noTimeout }}
      timeouts: { request: 0s }
      {{- end }}
{{- if .grpcHostnames }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "halley.labels" $scope | nindent 4 }}
spec:
  parentRefs: {{ toJson .parentRefs }}
  hostnames: {{ toJson .grpcHostnames }}
  rules:
    - matches: [{ method: { service: halley.v1.Broker } }]
      backendRefs: [{ name: {{ $name }}-grpc, port: {{ $.Values.service.grpc.port }} }]
{{- end }}
{{- end }}
{{- end }}
