// Halley in a browser. ES2019.
// Invariant: a message and its cursor are taken together, so whoever stops goes on exactly there.

// Whatever a page does to them later.
const { parse, stringify } = JSON;
const { fetch } = globalThis;
/** For durations: the time of day may be set meanwhile. */
const clock = () => performance.now();

const TIMES = {
  base: 500, max: 30000, // ms, of the backoff
  first: 5000, // to the first words
  silence: 40000, // nodes speak every 15 s
  better: 15000, // to the next trial of a better transport; grows
  publish: 300000, // to giving up; keys last 10 minutes
};

const PASSING = /^(overloaded|no_leader|draining|unknown_outcome|aborted|rate_limited|request_timeout|internal)$/;

const UNAUTHENTICATED = "unauthenticated";
const NO_TOKEN = { code: UNAUTHENTICATED, detail: "the page's function gave no token" };
/** Why a connection ends whose token counts no more. */
const TOKEN_OVER = /^token_/;

const CHANNEL = /^(\/[^/*?#\\ ]+)*\/([^/*?#\\ ]+|\*\*?)$/;
/** No cursor has letters alone. */
const SINCE = /^(latest|earliest|last:\d+|[a-z]*[\d._-][\w.-]*)$/;

const backoff = (attempt, { base, max }) => Math.random() * Math.min(max, base * 2 ** attempt);
/** The `wake` that `sleeper` gets ends it early. */
const pause = (time, sleeper = {}) => new Promise((resolve) => {
  const timer = setTimeout(resolve, time);
  sleeper.wake = () => resolve(clearTimeout(timer));
});
const failure = (error) => Object.assign(new Error(error.detail || error.code), error);
const STREAMS = ["stream", "sse", "xhr"];
/** Of six connections to a host: publishing needs some. */
const HELD = 4;
const hasPage = typeof document === "object";
const randomId = () => crypto.getRandomValues(new Uint32Array(4)).join("_");

function check(isRight, help) {
  if (!isRight) throw new TypeError(help);
}

const isMissing = (value) => value === undefined || value === null;

/** A call may give just the one called `name` in their place. */
function optionsOf(given, name) {
  const isOne = /string|number/.test(typeof given) || (Array.isArray(given) && given.length);
  return given && isOne ? { [name]: given } : given || {};
}

function checkChannel(name, isRight, more = "") {
  check(isRight && CHANNEL.test(name), `${stringify(name)} is no channel: write "/chat/lobby", with no slash at its end${more}`);
}

function sinceOr(normal, since) {
  if (isMissing(since)) return normal;
  check(typeof since === "string" && SINCE.test(since), `since: "${since}" is none of "latest", "earliest", "last:10" and a cursor`);
  return since;
}

function baseUrl(given) {
  const url = `${given}`.trim().replace(/\/+$/, "");
  const right = url.replace(/^ws(?=s?:\/)/i, "http").replace(/^(?!https?:\/)/i, "http://")
    .replace(/([^/])(\/v1|(\/halley\/[^/]+)?\/[^/]+\.m?js(\?.*)?)$/, "$1");
  const isRelative = globalThis.location && /^(\/|$)/.test(url);
  check(isRelative || url === right, `nodes: "${given}" is no base URL: write "${url ? right : "https://events.example.com"}"`);
  return url;
}

const warned = new Set();
function warn(text) {
  if (!warned.has(text)) console.warn(`Halley: ${text}`);
  warned.add(text);
}

const warnOfUnknown = (where, names) => names.length && warn(`unknown in ${where}: ${names.join(", ")}`);

/** A CR at the end of a piece may be half of a CRLF. */
function lineReader(onLine) {
  let rest = "";
  return (text) => {
    const lines = (rest + text).split(/\r\n|\n|\r(?!$)/);
    rest = lines.pop();
    lines.forEach(onLine);
  };
}

/** With the text of each event's data as `raw`: JavaScript rounds large numbers. */
function exact(text) {
  const message = parse(text);
  const events = [...message.events || [message]];
  const level = message.events ? 3 : 1;
  let depth = 0, from;
  text.replace(/"[^"\\]*(?:\\.[^"\\]*)*":?|[[\]{},]/g, (sign, at) => {
    if (from && depth === level && /^[,}]/.test(sign)) {
      events.shift().raw = text.slice(from, at);
      from = null;
    }
    depth += /^[[{]/.test(sign) - /^[\]}]/.test(sign);
    if (depth === level && sign === "\"data\":") from = at + sign.length;
  });
  return message;
}

const reading = ({ raw }) => (raw ? exact : parse);

const jsonReader = (onMessage, read = parse) => lineReader((line) => line.trim() && onMessage(read(line)));

/** An EventSource would hide status, `retry` and events of unknown types. */
function sseReader(onMessage, read = parse) {
  let fields = {};
  return lineReader((line) => {
    const [, name, value] = /^([^:]*):? ?([^]*)/.exec(line);
    if (name === "data" && "data" in fields) fields.data += `\n${value}`;
    else if (line) fields[name] = value;
    else {
      if (fields.retry) onMessage({ retry: Number(fields.retry) });
      if (fields.event === "cursor") onMessage({ cursor: fields.data });
      else if (fields.data) onMessage(read(fields.data));
      fields = {};
    }
  });
}

function refusal({ status, text, after }) {
  let problem = {};
  try { problem = parse(text) || {}; } catch { /* not a node's words */ }
  const [, code] = /^urn:halley:error:(\w+)$/.exec(problem.type) || [];
  const retry = after > 0 ? after * 1000 : Math.min(Date.parse(after) - Date.now(), 60000);
  // Another transport may do.
  const error = code && status !== 404 ? { code, status, detail: problem.detail } : undefined;
  return { retry: retry || 0, error, long: status === 414 || status === 431 };
}

/** In ms, from its issue: a browser's clock may be wrong. */
function lifetime(token) {
  try {
    const { iat, exp } = parse(atob(token.split(".")[1].replace(/-/g, "+").replace(/_/g, "/")));
    return (exp - iat) * 1000 || Infinity;
  } catch { return Infinity; } // not a JWT: good until it is refused
}

/** `onText` gets a good answer in pieces. Returns what stops it. */
function byFetch(wire, url, onText, onEnd, body) {
  const abort = new AbortController();
  const type = body && { "Content-Type": "application/json" };
  const request = { method: body ? "POST" : "GET", body, headers: { ...type, ...wire.headers() } };
  const read = async () => {
    const response = await fetch(url, { cache: "no-store", signal: abort.signal, ...request });
    const { status, headers } = response;
    const answer = { status, after: headers.get("Retry-After") };
    if (!onText || !response.ok) return { ...answer, text: await response.text() };
    const reader = response.body.getReader();
    const decoder = new TextDecoder();
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return answer;
      onText(decoder.decode(value, { stream: true }));
    }
  };
  read().then(onEnd, () => onEnd({ status: 0 }));
  return () => abort.abort();
}

function byXhr(wire, url, onText, onEnd) {
  const xhr = new XMLHttpRequest();
  let seen = 0;
  xhr.onprogress = () => {
    const text = xhr.responseText.slice(seen);
    seen += text.length;
    if (xhr.status === 200) onText(text, seen);
  };
  xhr.onloadend = () => onEnd({ status: xhr.status, after: xhr.getResponseHeader("Retry-After"), text: xhr.responseText });
  xhr.open("GET", url);
  Object.entries(wire.headers()).forEach((header) => xhr.setRequestHeader(...header));
  xhr.send();
  return () => xhr.abort();
}

const streamed = (path, ask, reader) => (link) => {
  const read = reader((message) => link.hear(message), reading(link.feed));
  return ask(link.wire, link.url(path), (text, total) => {
    link.guard(() => read(text));
    if (total > 1e6) link.end({ again: true }); // an XMLHttpRequest keeps it all
  }, (answer) => link.end(refusal(answer)));
};

/** At first without waiting, to know whether this works. */
const polled = (ask) => (link) => {
  let stop;
  const limit = link.limit = link.wire.limit;
  const next = () => {
    const wait = link.wire.crowded(link.feed) ? 1 : 18;
    stop = ask(link, { wait: link.opened ? wait : 0, limit }, (answer) => link.guard(() => {
      link.hearAll(answer);
      if (!link.over) next();
    }));
  };
  next();
  return () => stop();
};

function poll(link, query, onAnswer) {
  const { wire, node, feed: { channels, since, long } } = link;
  const posts = long || wire.ask; // a preflight is remembered for one address
  return byFetch(wire, posts ? wire.url(node, "poll") : link.url("poll", query), null, (answer) => {
    if (answer.status === 200) link.guard(() => onAnswer(reading(link.feed)(answer.text)));
    else link.end(refusal(answer));
  }, posts && stringify({ channels, since, ...query }));
}

function jsonp(link, query, onAnswer) {
  const callback = `halley_${randomId()}`;
  const script = document.createElement("script");
  const forget = () => {
    script.remove();
    window[callback] = () => {};
  };
  window[callback] = (answer) => {
    forget();
    delete window[callback];
    if (answer.error) link.end({ error: answer.error, retry: answer.error.retry_ms });
    else onAnswer(answer);
  };
  script.onerror = () => link.end({});
  script.src = link.url("jsonp", { ...query, callback });
  document.head.append(script);
  return forget;
}

class Socket {
  constructor(wire, node) {
    Object.assign(this, { wire, node, links: new Map(), asked: 0, most: 128 });
    this.ws = new WebSocket(wire.url(node, "ws").replace(/^http/, "ws"), "halley.v1.json");
    this.ws.onopen = () => {
      this.show();
      this.links.forEach((link, id) => this.subscribe(id, link));
    };
    this.ws.onmessage = ({ data }) => this.hear(parse(data), data);
    this.ws.onclose = () => this.end({});
    this.ws.onerror = () => {}; // or the package `ws` throws
    wire.sockets.add(this);
  }

  static open(link) {
    const { wire, node } = link;
    const socket = [...wire.sockets].find((one) => one.node === node && one.links.size < one.most) || new Socket(wire, node);
    const id = ++socket.asked;
    socket.links.set(id, link);
    socket.subscribe(id, link);
    return (outcome) => socket.remove(id, outcome);
  }

  say(message) {
    if (this.ws.readyState === 1) this.ws.send(stringify(message));
  }

  /** A refusal of a token in the address could not be read. */
  show() {
    const { ask, token } = this.wire;
    if (ask && token) this.say({ id: this.shown = ++this.asked, token });
  }

  subscribe(id, { feed: { channels, since } }) {
    this.say({ id, subscribe: { channels, since } });
  }

  hear(message, text) {
    const { id, subscription = id, ok, error, end, gap, cursor } = message;
    this.links.forEach((link) => { link.heard = clock(); });
    const link = this.links.get(subscription);
    // With its token a socket ends as a whole.
    if (end && (!subscription || TOKEN_OVER.test(end.reason))) this.end({ retry: end.retry_ms, reason: end.reason });
    else if (error && id && id === this.shown) {
      // Another subject needs a socket of its own; where a new one is refused too, a cookie names the subject.
      const again = [...this.links.values()].some(({ opened }) => opened);
      this.end(error.code === "forbidden" ? { again } : { error });
    } else if (!link) return;
    else if (error && error.code === "too_many_channels" && this.links.size > 1) {
      link.end({ again: true });
      this.most = this.links.size;
    }
    else if (error || end) link.hear({ error, end: end || {} });
    else if (ok || gap) link.hear(ok || { gap, cursor });
    else link.hearAll(link.feed.raw ? exact(text) : message);
  }

  remove(id, outcome) {
    this.links.delete(id);
    this.say({ id: ++this.asked, unsubscribe: { subscription: id } });
    if (outcome.silent || !this.links.size) this.end(outcome);
  }

  end(outcome) {
    this.wire.sockets.delete(this);
    this.links.forEach((link) => link.end(outcome));
    this.ws.close();
  }
}

/** The best first: what it needs, and what serves a link. */
const TRANSPORTS = {
  ws: ["WebSocket", Socket.open],
  stream: ["ReadableStream", streamed("stream", byFetch, jsonReader)],
  sse: ["ReadableStream", streamed("sse", byFetch, sseReader)],
  xhr: ["XMLHttpRequest", streamed("stream", byXhr, jsonReader)],
  poll: ["fetch", polled(poll)],
  jsonp: ["document", polled(jsonp)],
};

class Link {
  constructor(wire, name, node, feed, onEnd) {
    Object.assign(this, { wire, name, node, feed, onEnd, retry: 0, token: wire.token });
    this.began = this.heard = clock();
    wire.links.add(this);
    this.guard(() => { this.stop = TRANSPORTS[name][1](this); });
  }

  url(path, query) {
    return this.wire.url(this.node, path, { since: this.feed.since, ...query }, this.feed.channels);
  }

  guard(read) {
    try { read(); } catch { this.end({}); }
  }

  hear(message) {
    const { error, end, retry } = message;
    if (this.over) return;
    this.heard = clock();
    this.error = error || this.error;
    this.retry = retry || this.retry;
    if (end) this.end({ error: this.error, retry: end.retry_ms, reason: end.reason });
    if (error || end || retry) return;
    if (!this.opened) this.wire.opened(this);
    this.opened = true;
    this.feed.take(message);
  }

  /** Gaps come first here: their cursors may lie behind events that still come. */
  hearAll({ gaps = [], events = [], cursor }) {
    [...gaps.map(({ gap }) => ({ gap })), ...events, { cursor }].forEach((message) => this.hear(message));
  }

  check(now) {
    const { trial, times: { first, silence } } = this.wire;
    const patience = this.opened || this.wire.crowded(this.feed) ? silence : first;
    if (now - this.heard > (this.feed === trial ? silence / 2 : patience)) this.end({ silent: true });
  }

  end(outcome) {
    if (this.over) return;
    this.over = true;
    this.wire.links.delete(this);
    if (this.stop) this.stop(outcome);
    const { reason, retry } = outcome;
    // A cookie's token may have been replaced.
    const isOver = this.token && TOKEN_OVER.test(reason) && { code: UNAUTHENTICATED, detail: reason };
    this.onEnd({ ...outcome, error: outcome.error || isOver || undefined, retry: retry || this.retry }, this);
  }
}

class Feed {
  constructor(wire, channels, since, sink, raw) {
    Object.assign(this, { wire, channels, since, sink, raw, failures: 0, delay: 0 });
    wire.feeds.add(this);
    this.run();
  }

  async run() {
    const { wire } = this;
    for (;;) {
      // Browsers may be wrong, and this computer is always there. A relative address is the page's.
      const isAway = this.delay && hasPage && !navigator.onLine
        && !/^[^:]*:..(localhost|127\.|\[::1)/.test(wire.nodes[wire.at] + globalThis.location);
      await pause(isAway ? wire.times.max : this.delay, this);
      if (this.closed) return;
      this.asked = clock();
      const hasToken = await wire.hasToken(this.refused);
      this.asked = undefined;
      if (this.closed) return;
      const outcome = hasToken ? await new Promise((resolve) => {
        this.link = new Link(wire, wire.choose(this), wire.nodes[wire.at], this, resolve);
      }) : { error: NO_TOKEN, retry: 0 };
      if (!outcome.error) await wire.locate();
      if (this.closed) return;
      if (!outcome.again) this.sink({ lost: true });
      this.delay = wire.judge(this, hasToken ? this.link : {}, outcome);
    }
  }

  take(message) {
    this.since = message.cursor || this.since;
    this.sink(message);
  }

  close() {
    const { feeds, timer } = this.wire;
    this.closed = true;
    this.wake();
    if (this.link) this.link.end({ again: true });
    feeds.delete(this);
    if (feeds.size) return;
    clearInterval(timer);
    this.wire.restart();
    this.wire.told = null;
  }
}

class Wire {
  constructor(settings, tell) {
    Object.assign(this, settings, { tell, patience: settings.times.better, limit: 1000 });
    this.at = Math.floor(Math.random() * this.nodes.length);
    this.avoided = new Map(); // until when
    this.place = {};
    this.feeds = new Set();
    this.links = new Set();
    this.sockets = new Set();
    if (typeof this.token === "function") Object.assign(this, { ask: this.token, token: undefined });
  }

  open(...what) {
    if (!this.feeds.size) this.timer = setInterval(() => this.tick(), 1000);
    return new Feed(this, ...what);
  }

  url(node, path, query, channels = []) {
    const pairs = new URLSearchParams(query);
    if (this.token && (!this.ask || path === "jsonp")) pairs.append("token", this.token);
    channels.forEach((name) => pairs.append("channel", name));
    return `${node}/v1/${path}?${pairs}`;
  }

  headers() {
    return this.ask && this.token ? { Authorization: `Bearer ${this.token}` } : {};
  }

  /** Asks in time, and waits only where no good token is left. False if that fails. */
  async hasToken(refused) {
    const now = clock();
    const lacks = this.ask && (this.token === refused || now > this.ends);
    if (lacks || now > this.due) this.asking = this.asking || this.renew().finally(() => { this.asking = null; });
    return !lacks || this.asking;
  }

  async renew() {
    const late = { wake() {} };
    let token;
    try {
      const first = [this.ask(), pause(TIMES.publish, late).then(() => check(0, "the function in `token` takes too long"))];
      const text = `${await Promise.race(first) || ""}`.trim();
      check(!/[^!-~]/.test(text), `the function in \`token\` gave ${stringify(text.slice(0, 40))}, which is no token`);
      token = text;
    } catch (error) { console.error(error); }
    late.wake();
    const now = clock();
    const given = token !== undefined;
    if (given && token !== this.token) {
      Object.assign(this, { token, ends: now + lifetime(token) });
      this.links.forEach((link) => {
        if (token && link.name === "ws") link.token = token;
        else link.end({ again: true });
      });
      this.sockets.forEach((socket) => socket.show());
    }
    this.due = now + (this.ends - now) * 0.75;
    return given;
  }

  /** An answer and its token; `lacks` if there was none in time. */
  async request(url, refused, body, { latest } = {}) {
    if (!await this.hasToken(refused) || Date.now() > latest) return { status: 0, lacks: true };
    const { token } = this;
    let timer;
    const answer = await new Promise((resolve) => {
      timer = setTimeout(byFetch(this, url, null, resolve, body), this.times.silence);
    });
    clearTimeout(timer);
    return { ...answer, token };
  }

  /** After failures, until a node has answered: a proxy may have the nodes in the script's folder. */
  locate() {
    this.located = this.located || this.look();
    return this.located;
  }

  async look() {
    const { nodes, folder } = this;
    for (const path of folder ? ["", folder] : []) {
      // Nodes refuse this in their own words.
      const { status, text } = await this.request(`${nodes[0]}${path}/v1/poll`);
      if (/"urn:halley:error:/.test(text)) {
        nodes[0] += path;
        return;
      }
      if (status >= 500) break;
    }
    this.located = null;
  }

  crowded(feed) {
    return [...this.feeds].indexOf(feed) >= HELD;
  }

  /** The best transport; if all failed, the one that did longest ago. */
  choose(feed) {
    const due = (name) => this.avoided.get(name) || 0;
    const best = [...this.names].sort((one, other) => due(one) - due(other))[0];
    const polls = feed && STREAMS.includes(best) && (feed.long || this.crowded(feed));
    return polls && this.names.includes("poll") ? "poll" : best;
  }

  opened({ name, node, feed }) {
    this.located = true;
    if (feed === this.trial || ((this.told || this.crowded(feed)) && name !== this.choose())) return;
    const from = this.place;
    this.place = { node, transport: name };
    this.avoided.delete(name);
    const { told } = this;
    this.told = true; // whoever is told may close everything
    this.lacking = false;
    if (!told) {
      this.feeds.forEach((one) => one.eager && one.wake());
      this.knew = from.node;
      this.tell("open", this.place);
    }
    if (from.node && (from.node !== node || from.transport !== name)) this.tell("moved", { ...this.place, from });
  }

  /** Returns the time to the next link. */
  judge(feed, { name, node, opened, began, token, limit }, { error, retry, again, silent, reason, long }) {
    const { nodes, place } = this;
    const code = error && error.code;
    const lacks = this.ask && code === UNAUTHENTICATED;
    if (long && !feed.long && this.names.includes("poll")) {
      feed.long = true;
      return 0;
    }
    if (opened && clock() - began > 1000) feed.refused = undefined;
    if (lacks && node) {
      const { refused } = feed;
      feed.refused = token;
      if (refused === undefined) return 0;
    }
    // Every node allows 100 events an answer.
    if (code === "parameter_invalid" && limit > 100) {
      this.limit = 100;
      return 0;
    }
    if (code && !lacks && !PASSING.test(code)) {
      feed.close();
      feed.sink({ refused: error });
    }
    const moved = node && !nodes.includes(node);
    if (again || feed.closed || moved) return 0;
    if (nodes[this.at] === node) this.at = (this.at + 1) % nodes.length;
    if (lacks ? !this.lacking : this.told && !this.stands()) {
      this.lose(lacks, code || reason || (silent ? "silent" : "lost"), error);
    }
    if (opened && clock() - began > 10000) feed.failures = 0;
    if ((!opened || silent) && !code) {
      const held = silent && STREAMS.includes(name);
      // What has worked may have lost its node, but not all of them.
      if (held || feed.failures >= nodes.length || place.transport !== name) {
        this.avoid(name, held);
        if (!this.avoided.has(this.choose(feed))) return 0;
      }
    }
    feed.eager = !opened && !code && !retry;
    if (feed.failures === 3 && feed.eager && node && !place.node) warn(`no node answers at ${node}: see \`nodes\``);
    const delay = backoff(feed.failures++, this.times);
    // A wish to be left alone is one node's only.
    return feed.failures < nodes.length ? delay : Math.max(delay, retry);
  }

  stands() {
    return [...this.links].some((link) => link.opened);
  }

  lose(lacking, reason, error) {
    Object.assign(this, { told: false, lacking });
    this.tell("closed", { reason, error, final: false });
  }

  /** What holds back one stream may hold back all: they are tried soon. */
  avoid(name, held) {
    if (held) STREAMS.forEach((other) => this.avoided.set(other, clock() + 1000));
    this.avoided.set(name, clock() + this.patience);
  }

  /** Tries a better transport, or whether a stream is held back: by signs of life alone, as events push each other on. */
  probe() {
    const { names, avoided, place: { node, transport } } = this;
    const name = names.slice(0, names.indexOf(transport) + 1).find((one) =>
      (one === transport ? STREAMS.includes(one) && one !== this.tested : avoided.get(one) < clock()));
    if (!name || this.trial || clock() < this.rested) return;
    const better = name !== transport;
    const open = [...this.links].find((link) => link.opened);
    // Where not every channel may be read, one that is read already has to do.
    const channels = this.barred && open ? open.feed.channels.slice(0, 1) : [`/${randomId()}`];
    let works, first;
    this.trial = {
      channels, since: "latest",
      take: () => {
        first = first || clock();
        works = clock() - first > 1000; // first words slip through
        if (works) link.end({});
      },
    };
    const link = new Link(this, name, node, this.trial, ({ silent, again, error }) => {
      this.trial = null;
      this.rested = clock() + this.times.better;
      const barred = error && !PASSING.test(error.code);
      this.barred = this.barred || barred;
      if (again || barred) return;
      this.patience = works ? this.times.better : this.patience * 1.5;
      if (works) avoided.delete(this.tested = name);
      else if (better || silent) this.avoid(name, !better);
      if (better ? works : silent && !STREAMS.includes(this.choose())) this.restart();
    });
  }

  restart() {
    this.links.forEach((link) => link.end({ again: true }));
  }

  tick() {
    const ahead = Date.now() - clock();
    // The computer slept, or its time was set.
    if (ahead - this.ahead > this.times.silence) this.restart();
    this.ahead = ahead;
    this.links.forEach((link) => link.check(clock()));
    // The page's function may take its time, but not in silence.
    const isLate = [...this.feeds].some(({ asked }) => clock() - asked > this.times.first);
    if (isLate && this.told && !this.stands()) this.lose(this.lacking, "silent");
    if (!this.told) return;
    this.probe();
    this.hasToken();
  }

  wake(online) {
    this.tick();
    if (online) {
      this.avoided.clear();
      this.tested = null;
      this.restart();
    }
    this.feeds.forEach((feed) => feed.wake());
  }

  close() {
    this.feeds.forEach((feed) => feed.close());
  }
}

/** The tab with the lock connects for all with its settings; each has a mailbox. */
class Tabs {
  constructor(name, client) {
    Object.assign(this, { name, client, wire: client.wire, id: randomId(), asked: 0, life: new AbortController() });
    this.end = new Promise((resolve) => { this.leave = resolve; });
    this.sinks = new Map();
    this.feeds = new Map(); // of other tabs
    this.control = this.channel("", (message) => this.hear(message));
    this.inbox = this.channel(this.id, ({ leader, id, message }) => {
      this.quiet = 0;
      this.heard = clock();
      if (leader === this.leader && this.sinks.has(id)) this.sinks.get(id)(message);
    });
    this.lock(this.id, this.life, () => {
      this.timer = setInterval(() => this.tick(), 2500);
      this.follow();
    }).catch(() => this.closed || client.alone(this.close()));
  }

  channel(name, onMessage) {
    const channel = new BroadcastChannel(this.name + name);
    channel.onmessage = onMessage && (({ data }) => onMessage(data));
    return channel;
  }

  async lock(name, options, onHeld) {
    return navigator.locks.request(this.name + name, options, () => {
      if (!this.closed) onHeld();
      return this.end;
    });
  }

  say(message) {
    if (!this.closed) this.control.postMessage({ from: this.id, ...message });
  }

  lead(options) {
    this.lock("", options, () => {
      this.queued = options.steal && this.queued;
      this.leader = this.id;
      this.say({ leads: true });
      this.client.attachAll();
    }).catch(() => this.closed || this.follow()); // stolen while this tab slept
  }

  follow() {
    this.leader = null;
    this.quiet = 2;
    this.drop("");
    this.wire.close();
    if (!this.queued) this.lead(this.life);
    this.queued = true;
    this.say({ hello: true });
  }

  /** A leader answers at once, and is heard every 15 s, unless it hangs or sleeps with its lock. */
  tick() {
    if (this.leader === this.id || !this.client.subscriptions.size) return;
    if (this.quiet > 2 || (this.sinks.size && clock() - this.heard > this.wire.times.silence)) {
      this.quiet = 0;
      this.heard = clock();
      this.lead({ steal: true });
    } else if (this.quiet++) this.say({ hello: true });
  }

  open(channels, since, sink, raw) {
    const { leader } = this;
    if (leader === this.id) return this.wire.open(channels, since, sink, raw);
    const id = ++this.asked;
    if (!this.sinks.size) this.heard = clock();
    this.sinks.set(id, sink);
    // Who leads next is asked again.
    this.say({ to: leader, id, channels, since, raw });
    return { close: () => this.sinks.delete(id) && this.say({ to: leader, id }) };
  }

  hear({ from, leads, place, told, hello, to, id, channels, since, raw }) {
    const leading = this.leader === this.id;
    if (leads) this.quiet = 0;
    if (leads && !leading && this.leader !== from) {
      this.leader = from;
      this.sinks.clear();
      this.client.attachAll();
      if (place) this.client.emit("open", place);
    }
    if (told && this.leader === from) this.client.emit(...told);
    if (hello && leading) this.say({ leads: true, place: this.wire.told && this.wire.place });
    if (to !== this.id || !leading) return;
    const key = `${from} ${id} `;
    this.drop(key);
    if (!channels) return;
    const box = this.channel(from);
    const feed = this.wire.open(channels, since, (message) => box.postMessage({ leader: this.id, id, message }), raw);
    const life = new AbortController();
    this.feeds.set(key, {
      close() {
        feed.close();
        box.close();
        life.abort();
      },
    });
    // Free once that tab is gone.
    navigator.locks.request(this.name + from, life, () => this.drop(from)).catch(() => {});
  }

  drop(prefix) {
    this.feeds.forEach((feed, key) => key.startsWith(prefix) && this.feeds.delete(key) && feed.close());
  }

  close() {
    this.closed = true;
    clearInterval(this.timer);
    this.drop("");
    this.wire.close();
    this.leave();
    this.life.abort();
    this.control.close();
    this.inbox.close();
  }
}

/** JSON, unless it is bytes or its type says otherwise. */
function payload(data, type) {
  const isBytes = ArrayBuffer.isView(data) || data instanceof ArrayBuffer;
  check(!(data instanceof Blob), "a Blob must be read first: write publish(\"/a\", await blob.arrayBuffer(), { content_type: blob.type })");
  if (type ? /(^application\/|\+)json *(;|$)/i.test(type) : !isBytes) {
    if (isBytes) warn(`bytes as ${type} become {"0":…}: give their text`);
  } else if (typeof data === "string") return { text: data };
  else if (isBytes) {
    const bytes = new Uint8Array(data.buffer || data, data.byteOffset, data.byteLength);
    const base64 = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
    return { base64, content_type: type || "application/octet-stream" };
  }
  return { data };
}

/** In order; keys make repeats harmless. */
class Publisher {
  constructor({ wire, subscriptions }) {
    Object.assign(this, { wire, subscriptions, queue: [], at: wire.at, wake: () => {} });
  }

  /** A page hears what it publishes right after it subscribes. */
  async ready(asked) {
    const isNew = ({ since, began }) => since === "latest" && began <= asked && clock() - began < 1000;
    while ([...this.subscriptions].some(isNew)) await pause(20);
  }

  add(event) {
    return new Promise((resolve, reject) => {
      const text = stringify({ ...event, key: isMissing(event.key) ? randomId() : event.key });
      const { publish } = this.wire.times;
      this.queue.push({ text, resolve, reject, until: clock() + publish, latest: Date.now() + publish });
      if (this.queue.length === 1) this.run();
    });
  }

  async run() {
    const { queue, wire, wire: { nodes, times } } = this;
    await null; // for all of one go
    for (let failures = 0, most = 500; queue.length;) {
      const now = clock();
      await this.ready(now);
      const { at, refused } = this;
      let room = 250000;
      const isDue = ({ text, until }) => (room -= text.length) > 0 && until <= now + times.publish;
      const batch = queue.slice(0, most).filter((event, index) => isDue(event) || !index);
      const answer = await wire.request(wire.url(nodes[at], "publish"), refused, `[${batch.map(({ text }) => text)}]`,
        batch.find(({ maybeStored }) => maybeStored));
      const { status } = answer;
      const { error = status === 413 ? { code: "payload_too_large", status } : undefined, retry } = refusal(answer);
      let soon;
      if (!answer.lacks) this.refused = undefined;
      if (status === 413 && batch.length > 1) {
        most = batch.length >> 1;
        continue;
      }
      if (most < 500) most += 1;
      const again = settle(batch, answer, error, (code) => {
        if (!wire.ask || code !== UNAUTHENTICATED) return PASSING.test(code);
        this.refused = answer.token;
        soon = refused === undefined;
        return soon;
      });
      queue.splice(0, batch.length, ...again);
      if (again.length && !soon) {
        await wire.locate();
        if (this.at === at) this.at = (at + 1) % nodes.length;
        const delay = Math.max(failures++ && backoff(failures - 1, times), failures < nodes.length ? 0 : retry);
        await pause(delay, this);
        queue.splice(0, again.length, ...settle(again, { lacks: true }, undefined, () => true));
      } else failures = 0;
    }
  }
}

/** Returns what to send again. */
function settle(batch, { status, text, lacks }, error = { code: "unknown_outcome", status }, passes) {
  let results = [];
  try { results = parse(text) || []; } catch { /* outcome unknown */ }
  return batch.filter((event, index) => {
    const { resolve, reject, until, latest, maybeStored } = event;
    const result = (status === 200 && results[index]) || { error };
    if (!result.error) return resolve(result);
    const { code } = result.error;
    if (!lacks && /unknown_outcome|internal/.test(code)) event.maybeStored = true;
    // `clock` may stand still while a computer sleeps, and nodes forget keys.
    const passing = passes(code);
    if (passing && clock() < until && Date.now() < latest) return true;
    return reject(failure(passing ? { ...result.error, code: "unknown_outcome" } : { ...result.error, maybeStored }));
  });
}

class Subscription {
  constructor(client, channels, { since, raw, name = channels.join(" "), ...unknown }) {
    warnOfUnknown("subscribe()", Object.keys(unknown));
    channels.forEach((one) => checkChannel(one, true, ", or a pattern: \"/chat/*\", \"/chat/**\""));
    Object.assign(this, { client, channels, raw, given: since || "latest", queue: [], key: `halley:${name}`, wake: () => {}, began: clock() });
    // Behind what was handled, and behind what was received.
    this.cursor = client.store("getItem", this.key) || null;
    this.since = this.cursor || sinceOr("latest", since);
    this.attach();
  }

  get state() {
    return (this.closed && "closed") || (this.isOpen ? "open" : "connecting");
  }

  attach() {
    this.detach();
    this.isOpen = false;
    const feed = this.client.source.open(this.channels, this.since, (message) => feed === this.feed && this.receive(message), this.raw);
    this.feed = feed;
  }

  detach() {
    if (this.feed) this.feed.close();
    this.feed = null;
  }

  receive(message) {
    this.isOpen = !message.lost && !message.refused;
    if (message.lost) return;
    const { client, client: { wire, place } } = this;
    if (this.isOpen && !message.gap && !client.isOpen && place && (wire.told || !wire.feeds.size)) client.emit("open", place);
    const { code } = message.refused || {};
    if (/^cursor_(foreign|ahead)$/.test(code) || (code === "cursor_invalid" && this.since !== this.given)) {
      this.channels.forEach((name) => this.receive({
        gap: { [name.includes("*") ? "pattern" : "channel"]: name, reason: "foreign_cursor" }, cursor: "earliest",
      }));
      return this.attach();
    }
    if (!this.read && (code || clock() - this.began > 5000)) {
      warn(`nobody reads ${this.channels}: write subscribe("/a", (event) => …)`);
    }
    this.queue.push(message);
    this.since = message.cursor || this.since;
    if (this.queue.length > 2000) this.detach(); // until a slow handler is through
    this.wake();
  }

  async* [Symbol.asyncIterator]() {
    const { client, queue, key } = this;
    if (this.read && !this.closed) warn(`two read ${this.channels}: write a handler or a loop`);
    this.read = true;
    try {
      while (!this.closed) {
        const message = queue.shift();
        if (message) {
          const { refused, gap, offset, cursor } = message;
          if (refused) this.close(refused.code, refused);
          if (gap) client.emit("gap", { gap, subscription: this });
          if (offset) yield message;
          this.cursor = cursor || this.cursor;
          if (cursor) client.store("setItem", key, cursor);
        } else {
          if (!this.feed) this.attach();
          await new Promise((resolve) => { this.wake = resolve; });
        }
      }
    } finally { this.close(); }
  }

  async handle(handler) {
    for await (const event of this) {
      try { await handler(event, this); } catch (error) { console.error(error); }
    }
  }

  close(reason = "closed", error) {
    if (this.closed) return;
    this.closed = true;
    this.detach();
    this.client.subscriptions.delete(this);
    if (!this.client.subscriptions.size) this.client.isOpen = false;
    this.wake();
    this.client.emit("closed", { reason, error, final: true, subscription: this });
  }
}

const listeners = new WeakMap();

/** One for each listener, so that it can be removed. */
function marking(listener) {
  if (!listener || listeners.has(listener)) return listeners.get(listener);
  function mark(event) {
    event.heard = true;
    return typeof listener === "function" ? listener.call(this, event) : listener.handleEvent(event);
  }
  listeners.set(listener, mark).set(mark, mark); // Node itself removes `mark` when a signal ends it
  return mark;
}

const RESTING = { open: () => ({ close() {} }) };

class Halley extends EventTarget {
  constructor(options) {
    super();
    const { token, storage, retry, shared = true, nodes: given, transports, ...unknown } = optionsOf(options, "nodes");
    warnOfUnknown("new Halley()", Object.keys({ ...unknown, ...retry }).filter((name) => !(name in TIMES)));
    const all = Object.keys(TRANSPORTS);
    const wanted = [].concat(transports || []);
    const names = (wanted.length ? wanted : all).filter((name) => {
      check(all.includes(name), `transports: "${name}" is none of ${all.join(", ")}`);
      return TRANSPORTS[name][0] in globalThis;
    });
    if (!names.length) warn(`nothing here can use the transports: ${wanted}`);
    let nodes = [].concat(given).filter((url) => !isMissing(url)).map(baseUrl);
    let folder;
    if (!nodes.length) {
      const { script } = Halley; // none within a page, and in some bundles
      const address = [script, globalThis.location, globalThis.origin].find((one) => /^http/.test(one));
      if (address) {
        const { origin, pathname } = new URL(address);
        nodes = [origin];
        folder = address === script && pathname.replace(/(\/halley\/[^/]+)?\/[^/]*$/, "");
      }
    }
    const settings = { nodes, folder, names, token, times: { ...TIMES, ...retry } };
    Object.assign(this, { storage, subscriptions: new Set(), life: new AbortController(), source: RESTING });
    this.wire = new Wire(settings, (...told) => {
      this.emit(...told);
      if (this.tabs) this.tabs.say({ told });
    });
    this.publisher = new Publisher(this);
    // Another tab's function may give another's token.
    this.shared = shared && hasPage && !this.wire.ask && `halley ${Halley.version} ${stringify(settings)}`;
    this.join();
    if (!hasPage) return;
    const { signal } = this.life;
    const on = (type, listener) => addEventListener(type, listener, { signal, capture: true });
    on("online", () => this.wake(true));
    on("visibilitychange", () => this.wake());
    on("pagehide", () => this.rest());
    on("freeze", () => this.rest());
    on("pageshow", () => this.join());
    on("resume", () => this.join());
  }

  wake(online) {
    this.wire.wake(online);
    this.publisher.wake();
  }

  /** What is held keeps a page out of the back/forward cache, and other tabs waiting. */
  rest() {
    if (this.tabs) this.tabs.close();
    this.tabs = null;
    this.source = RESTING;
    this.attachAll();
  }

  join() {
    if (this.source !== RESTING) return;
    if (this.isOpen) this.emit("closed", { reason: "asleep", final: false });
    try {
      if (this.shared && navigator.locks) this.source = this.tabs = new Tabs(this.shared, this);
    } catch { /* alone */ }
    if (!this.tabs) this.alone();
  }

  /** Some frames have no storage, and a full one takes nothing. */
  store(method, ...what) {
    const { storage } = this;
    try {
      return storage && (typeof storage === "string" ? globalThis[storage] : storage)[method](...what);
    } catch (error) { return warn(`cursors are not stored: ${error}`); }
  }

  needsNodes() {
    check(this.wire.nodes.length, "no address: write new Halley({ nodes: \"https://events.example.com\" })");
  }

  subscribe(channels, options, handler) {
    this.needsNodes();
    if (typeof options === "function" && typeof handler !== "function") [options, handler] = [handler, options];
    check(!handler || typeof handler === "function", "the handler is no function: write subscribe(\"/a\", (event) => …)");
    const subscription = new Subscription(this, [].concat(channels), optionsOf(options, "since"));
    this.subscriptions.add(subscription);
    if (handler) subscription.handle(handler);
    return subscription;
  }

  async publish(channel, data, options) {
    this.needsNodes();
    const given = typeof options === "string" ? { content_type: options } : options || {};
    return this.publisher.add({ ...given, channel, ...payload(data, given.content_type) });
  }

  async history(channel, options) {
    this.needsNodes();
    const { since: given, raw, limit: most, ...unknown } = optionsOf(options, "since");
    warnOfUnknown("history()", Object.keys(unknown));
    checkChannel(channel, typeof channel === "string" && !channel.includes("*"));
    let since = sinceOr("earliest", given);
    let [, last] = /^last:(.*)/.exec(since) || [];
    let limit = isMissing(most) ? Math.min(Math.max(100, last || 0), 1000) : most;
    const { wire, wire: { nodes, at, times } } = this;
    const path = `history${channel.split("/").map(encodeURIComponent).join("/")}`;
    const events = [], gaps = [];
    for (let failures = 0, refused; ; failures += 1) {
      const answer = await wire.request(wire.url(nodes[(at + failures) % nodes.length], path, { since, limit }), refused);
      try {
        const { events: some, gaps: lost = [], cursor } = answer.status === 200 && reading({ raw })(answer.text);
        if (some) {
          events.push(...some);
          gaps.push(...lost.map(({ gap }) => gap));
          last -= some.length;
          limit = Math.min(last, limit - some.length);
          if (answer.text.length < 1e5 || !(limit > 0)) return { events, gaps, cursor };
          since = cursor;
          failures = -1;
          continue;
        }
      } catch { /* not a node's words */ }
      const { error = { code: "unknown_outcome" } } = refusal(answer);
      const renews = wire.ask && error.code === UNAUTHENTICATED && refused === undefined;
      if (!renews && (failures > nodes.length + 2 || !PASSING.test(error.code))) throw failure(error);
      if (renews) refused = answer.token;
      else {
        await wire.locate();
        await pause(backoff(failures, times));
      }
    }
  }

  on(type, listener, options) {
    this.addEventListener(type, listener, options);
    return this;
  }

  /** Node's `events.once` needs it beside `on`. */
  once(type, listener) {
    return this.on(type, listener, { once: true });
  }

  removeListener(type, listener) {
    this.removeEventListener(type, listener);
    return this;
  }

  close() {
    [...this.subscriptions].forEach((subscription) => subscription.close());
    if (this.tabs) this.tabs.close();
    this.life.abort();
    this.alone();
  }

  addEventListener(type, listener, options) {
    super.addEventListener(type, marking(listener), options);
  }

  removeEventListener(type, listener, options) {
    super.removeEventListener(type, marking(listener), options);
  }

  emit(type, detail) {
    const { error, final, subscription, node, transport } = detail;
    if (type === "closed" && !final) this.isOpen = this.place = null;
    const { place: from } = this;
    if (!isMissing(node)) {
      this.place = { node, transport };
      this.publisher.at = Math.max(0, this.wire.nodes.indexOf(node));
    }
    if (type === "open") {
      if (this.isOpen) return !this.wire.knew && (from.node !== node || from.transport !== transport) && this.emit("moved", { ...detail, from });
      this.isOpen = this.subscriptions.size > 0;
      this.publisher.wake();
    }
    if (!subscription && !this.subscriptions.size) return false; // told to the next one
    const event = Object.assign(new Event(type), detail);
    this.dispatchEvent(event);
    if (type === "closed" && error && (final || error.code === UNAUTHENTICATED) && !this.emit("error", detail) && !event.heard) {
      console.error(`Halley refuses ${subscription ? subscription.channels : "the token"}: ${error.detail || error.code}`);
    }
    return event.heard;
  }

  attachAll() {
    this.subscriptions.forEach((subscription) => subscription.attach());
  }

  alone() {
    this.tabs = null;
    this.source = this.wire;
    this.attachAll();
  }
}

Halley.version = "1.1.6";

// module
try { Halley.script = import.meta.url; } catch { /* without the try bundlers warn */ }
export { Halley, Halley as default, lineReader, sseReader, refusal, backoff, Wire };
