// Proxies before all nodes of a cluster, as Debian configures them: nginx and HAProxy.
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "./cluster.mjs";
import { start } from "./ending.mjs";

const NGINX = process.env.HALLEY_TEST_NGINX || "/usr/sbin/nginx";
const HAPROXY = process.env.HALLEY_TEST_HAPROXY || "/usr/sbin/haproxy";

export const hasNginx = existsSync(NGINX);
export const hasHaproxy = existsSync(HAPROXY);

/** Each gets the next port. */
let port = Number(process.env.HALLEY_PROXY_PORT || 21890);

async function proxy(configure) {
  const own = port;
  port += 1;
  const folder = mkdtempSync(join(tmpdir(), "halley-proxy-"));
  const file = join(folder, "proxy.conf");
  const { text, program, args } = configure(own, folder, file);
  writeFileSync(file, text);
  // nginx without its master process can miss a SIGTERM until the next connection.
  const server = start(program, args, { stdio: "inherit" }, "SIGKILL");
  const url = `http://127.0.0.1:${own}`;
  await until(() => fetch(`${url}/v1/poll/a?wait=0`).then(({ ok }) => ok, () => false), () => `${program} answers`);
  return {
    url,
    async close() {
      await server.stop();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

/** `more` for the location, `others` beside it. */
export function nginx(nodes, more = "", others = "") {
  const temporary = (folder) => ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    .map((name) => `${name}_temp_path ${folder}/${name};`).join(" ");
  return proxy((own, folder, file) => ({
    program: NGINX,
    args: ["-c", file, "-e", join(folder, "error.log")],
    text: `
    daemon off; master_process off; pid ${folder}/pid; error_log ${folder}/error.log;
    events { worker_connections 768; }
    http {
      access_log off; sendfile on; tcp_nopush on; gzip on; ${temporary(folder)}
      upstream halley { ${nodes.map(({ http }) => `server ${http};`).join(" ")} }
      server {
        listen 127.0.0.1:${own};
        location / { proxy_pass http://halley; ${more} }
        ${others}
      }
    }`,
  }));
}

/** `more` for the defaults. */
export function haproxy(nodes, more = "") {
  return proxy((own, _, file) => ({
    program: HAPROXY,
    args: ["-db", "-f", file],
    text: `
defaults
  mode http
  option dontlognull
  timeout connect 5000
  timeout client 50000
  timeout server 50000
  ${more}
listen halley
  bind 127.0.0.1:${own}
${nodes.map(({ name, http }) => `  server ${name} ${http}`).join("\n")}
`,
  }));
}
