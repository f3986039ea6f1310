// Types of /halley/1/halley.mjs and /halley/1/halley.js. Beside a copy of the module this file is called halley.d.mts. For the classic
// script, whose class is the global `Halley`, it is enough that the project includes it.

export type TransportName = "ws" | "stream" | "sse" | "xhr" | "poll" | "jsonp";

export interface HalleyOptions {
  /** Base URLs of the cluster's nodes, or of one, without `/v1`. Pages begin at a random one. By default (also null, or an empty list) the
   * origin that the script came from, or the page's where the script has no address; or else the folder that has the script, as behind a
   * proxy that has `/events/halley/1/halley.js` and `/events/v1`. Without any address, as under Node, `subscribe` throws, and `publish` and
   * `history` reject. */
  nodes?: string | readonly string[] | null;
  /** The transports to try, the best first. Default: all, in the order of {@link TransportName}. */
  transports?: TransportName | readonly TransportName[] | null;
  /** Who the page is: a token (JWT), or a function that gives one; an empty one, or undefined, is none. The function is asked when
   * a token is needed, again before that one ends, and when it is refused. A string is passed on as the query parameter `token`,
   * and its refusal is final. */
  token?: string | (() => Promise<string | undefined> | string | undefined);
  /** Where cursors outlive the page: `localStorage` is shared by tabs, `sessionStorage` is one tab's own. By its name, in quotes, it
   * may be missing: a page in a sandboxed frame must not even name the object. */
  storage?: "localStorage" | "sessionStorage" | { getItem(key: string): string | null; setItem(key: string, value: string): void };
  /** Times in milliseconds. */
  retry?: {
    /** Bounds of the full-jitter backoff. Default 500 and 30,000. */
    base?: number;
    max?: number;
    /** A transport that is silent for so long after opening does not work here. Default 5,000. */
    first?: number;
    /** A connection that is silent for so long is dead; servers speak every 15 s. Default 40,000. */
    silence?: number;
    /** After this a better transport is tried again, beside the one in use. Default 15,000, growing by half with each failure. */
    better?: number;
    /** How long a publish is tried. At most ten minutes, as nodes forget its key then. Default 300,000. */
    publish?: number;
  };
  /** One connection for all tabs of this origin that have the same nodes, transports, token, times and client. Default true;
   * has no effect with a function as `token`, and where there are no Web Locks or no BroadcastChannel (both need a secure context or localhost). */
  shared?: boolean;
}

/** The newest N events are `last:N`, up to 1,000; every other text is a cursor. */
export type Since = "latest" | "earliest" | `last:${number}` | (string & {});

export interface SubscribeOptions {
  /** Default `latest`. A stored cursor wins. */
  since?: Since | null;
  /** Under what name the cursor is stored. Default: the channels. */
  name?: string;
  /** Gives each event its `raw`. */
  raw?: boolean;
}

export interface HistoryOptions {
  /** Default `earliest`. */
  since?: Since | null;
  /** Events at most, 1 to 1,000. Default 100, or N with `last:N` if that is more. An answer ends after 1 MiB, too. */
  limit?: number | null;
  /** Gives each event its `raw`. */
  raw?: boolean;
}

export interface History<T = unknown> {
  /** The oldest first. */
  events: HalleyEvent<T>[];
  /** What is gone. */
  gaps: Gap[];
  /** Where it ends: `since` of a subscription or of the next call. */
  cursor: string;
}

export interface HalleyEvent<T = unknown> {
  channel: string;
  offset: number;
  cursor: string;
  /** The broker's stamp, in milliseconds since 1970. */
  time: number;
  type?: string;
  /** The publisher's own: how a page knows its own event. */
  id?: string;
  headers?: Record<string, string>;
  /** What was published: any JSON, a string for `text/*`, `{base64}` for anything else. */
  data: T;
  /** The text of `data` as it came, in JSON: numbers beyond 2^53 are exact there only. Present if it was asked for, and never by `jsonp`. */
  raw?: string;
  /** Absent for `application/json`. */
  content_type?: string;
}

export interface Gap {
  channel?: string;
  pattern?: string;
  /** What was not delivered before this offset is gone. */
  next?: number;
  reason: "trimmed" | "recreated" | "unknown" | "foreign_cursor";
}

/** Deliveries of some channels, each event once and in order per channel. Without a handler, iterate (once); leaving the
 * loop closes the subscription. An event counts as handled when its handler is done (its promise too), or when the next
 * one is asked for. A handler that is slow pauses the connection; one that fails is reported and not called again for the
 * same event. */
export interface Subscription<T = unknown> extends AsyncIterable<HalleyEvent<T>> {
  readonly channels: string[];
  /** Everything up to here was handled; null until anything is known. */
  readonly cursor: string | null;
  readonly closed?: boolean;
  /** `open` while events come as they are published. */
  readonly state: "connecting" | "open" | "closed";
  close(): void;
}

export interface PublishOptions {
  type?: string;
  id?: string;
  headers?: Record<string, string>;
  /** Default `application/json`, and `application/octet-stream` for bytes. With another one `data` is a text or bytes. */
  content_type?: string;
  /** Instead of `data` (which is then undefined): a text, or bytes in base 64. With the `content_type` `application/json` a text is
   * stored as the JSON that it is, large numbers included. */
  text?: string;
  base64?: string;
  /** Default: a random one for each call. The same key is stored once. */
  key?: string;
  producer?: string;
}

export interface PublishResult {
  channel: string;
  offset: number;
  cursor: string;
  duplicate: boolean;
}

/** A refusal. */
export interface HalleyError {
  code: string;
  detail?: string;
  status?: number;
  /** Of a publish that is refused with another code than `unknown_outcome`: an earlier attempt may have stored it. */
  maybeStored?: boolean;
}

export interface Place {
  node: string;
  transport: TransportName;
}

export interface Closed {
  /** `asleep` for a page that is back from the back/forward cache or was frozen. */
  reason: string;
  final: boolean;
  error?: HalleyError;
  subscription?: Subscription;
}

export interface HalleyEvents {
  /** Connected. */
  open: Event & Place;
  /** Connected elsewhere, or by another transport. */
  moved: Event & Place & { from: Place };
  /** Events are gone. */
  gap: Event & { gap: Gap; subscription: Subscription };
  /** The connection is lost and will be made again (`final` is false), or a subscription is over (`final` is true). With `final`
   * false and the reason `unauthenticated` the function in `token` has failed, or has given tokens that were refused; it is asked again. */
  closed: Event & Closed;
  /** Nodes refuse a subscription, which is over, or the tokens that `token` gives. Follows `closed`. Without a listener for either it is
   * in the console. */
  error: Event & Closed & { error: HalleyError };
}

type Listener<K extends keyof HalleyEvents> = (event: HalleyEvents[K]) => unknown;
type Handler<T> = (event: HalleyEvent<T>, subscription: Subscription<T>) => unknown;

export declare class Halley extends EventTarget {
  static readonly version: string;
  /** `nodes` may stand in place of the options. Throws a `TypeError` for what cannot be a node's base URL or a transport. */
  constructor(options?: HalleyOptions | string | readonly string[] | null);
  /** On a WebSocket all subscriptions share one connection. Elsewhere four hold one each, and further ones take turns, as browsers
   * allow six to a host by HTTP/1.1: several channels in one subscription, or patterns, help.
   * `since` may stand in place of the options. Throws a `TypeError` for what cannot be a channel, a pattern, a `since` or a handler, and
   * where `nodes` are missing. */
  subscribe<T = unknown>(channels: string | readonly string[], handler: Handler<T>, options?: SubscribeOptions | Since | null): Subscription<T>;
  subscribe<T = unknown>(channels: string | readonly string[], options: SubscribeOptions | Since | null | undefined, handler: Handler<T>): Subscription<T>;
  subscribe<T = unknown>(channels: string | readonly string[], options?: SubscribeOptions | Since | null): Subscription<T>;
  /** Publishes in order, and again until it is known to be stored, once. Rejects with an `Error` that has `code`. A `Blob` has to be read
   * first. The content type may stand in place of the options. */
  publish(channel: string, data?: unknown, options?: PublishOptions | string | null): Promise<PublishResult>;
  /** What is retained of one channel. `since` may stand in place of the options. Rejects with an `Error` that has `code`. */
  history<T = unknown>(channel: string, options?: HistoryOptions | Since | null): Promise<History<T>>;
  /** Closes all subscriptions. */
  close(): void;
  /** `addEventListener`, to be chained. */
  on<K extends keyof HalleyEvents>(type: K, listener: Listener<K>): this;
  once<K extends keyof HalleyEvents>(type: K, listener: Listener<K>): this;
  removeListener<K extends keyof HalleyEvents>(type: K, listener: Listener<K>): this;
  addEventListener<K extends keyof HalleyEvents>(type: K, listener: Listener<K>, options?: boolean | AddEventListenerOptions): void;
  addEventListener(type: string, listener: EventListenerOrEventListenerObject | null, options?: boolean | AddEventListenerOptions): void;
  removeEventListener<K extends keyof HalleyEvents>(type: K, listener: Listener<K>, options?: boolean | EventListenerOptions): void;
  removeEventListener(type: string, listener: EventListenerOrEventListenerObject | null, options?: boolean | EventListenerOptions): void;
}

export default Halley;

type Client = Halley;
type ClientClass = typeof Halley;

declare global {
  /** Of the classic script. */
  var Halley: ClientClass;
  type Halley = Client;
}
