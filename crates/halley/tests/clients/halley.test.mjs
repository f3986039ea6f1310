// /halley.mjs under Node: its pure parts, and every transport that Node can speak against real nodes.
//
// usage: node --test halley.test.mjs
//   HALLEY_BINARY       starts a cluster of its own, and kills its nodes; or
//   HALLEY_NODES        base URLs of a cluster's nodes, with commas; without either only the pure parts are tested
//   HALLEY_TEST_CLIENTS a folder with node_modules that has `ws`, for a Node without a WebSocket of its own
//   HALLEY_TEST_TSC     the TypeScript compiler, by default that folder's; without one the types are not checked
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";
import { classic } from "./classic.mjs";
import { PATIENCE, cluster, until } from "./cluster.mjs";
import { endWithin, start } from "./ending.mjs";

const SOURCE = new URL("../../../http/assets/halley.mjs", import.meta.url);
const EVENTS = 1_000;

if (typeof WebSocket === "undefined" && process.env.HALLEY_TEST_CLIENTS) {
  globalThis.WebSocket = createRequire(`${process.env.HALLEY_TEST_CLIENTS}/`)("ws");
}
const { Halley, Wire, backoff, lineReader, refusal, sseReader } = await import(SOURCE);

const TRANSPORTS = ["ws", "stream", "sse", "poll"].filter((name) => name !== "ws" || typeof WebSocket === "function");
const QUICK = { base: 100, max: 1_000, silence: 5_000 };

const unique = (name) => `/js/${name}/${process.pid}-${Date.now()}`;

/** Publishes `from` to `to`, in one go. */
function publish(client, channel, from, to) {
  return Promise.all(Array.from({ length: to - from }, (_, n) => client.publish(channel, { n: from + n })));
}

function inOrder(got, count) {
  assert.deepEqual(got, Array.from({ length: count }, (_, n) => n));
}

// The pure parts.

test("the client fits into 14 KB", () => {
  const bytes = gzipSync(readFileSync(SOURCE), { level: 9 }).length;
  assert.ok(bytes <= 14_336, `${bytes} bytes`);
});

const TSC = process.env.HALLEY_TEST_TSC || `${process.env.HALLEY_TEST_CLIENTS}/node_modules/.bin/tsc`;

/** What a page may write, and after `@ts-expect-error` what it may not. */
const USE = `
const halley = new Halley({ nodes: "https://a", transports: "ws", storage: "localStorage", token: async () => "t" });
halley.on("open", ({ node, transport }) => console.log(node, transport)).on("error", ({ error }) => console.log(error.code));
halley.addEventListener("gap", ({ gap }) => console.log(gap.reason.length));
const one: Subscription<number> = halley.subscribe<number>("/a", ({ data, raw }) => data + Number(raw), { since: "last:10", raw: true });
const state: "connecting" | "open" | "closed" = one.state;
halley.subscribe(["/a", "/b/*"], { since: "earliest", name: "mine" }, async (event, subscription) => subscription.close());
halley.history<{ n: number }>("/a", { since: "last:20", limit: 20 }).then(({ events, gaps, cursor }) => {
  halley.subscribe("/a", { since: cursor }, () => {});
  return events.map(({ data }) => data.n).concat(gaps.map(({ next }) => next || 0));
});
halley.publish("/a", new Uint8Array(2), { content_type: "image/png" }).then(({ offset }) => offset + 1);
(async () => { for await (const { data } of halley.subscribe("/a")) console.log(data, state); })();
halley.subscribe("/a", "earliest", () => {});
halley.history("/a", "last:500").then(({ events }) => new Halley("https://a").publish("/a", events.length, "text/plain"));
halley.history("/a", { since: null });
new Halley(null);
// @ts-expect-error
new Halley({ node: "https://a" });
// @ts-expect-error
new Halley({ transports: "websocket" });
// @ts-expect-error
halley.subscribe("/a", {}, "handler");
// @ts-expect-error
halley.subscribe("/a", { sinse: "latest" });
// @ts-expect-error
halley.on("opened", () => {});
`;

test("the types say what the client does", { skip: !existsSync(TSC) && `no ${TSC}` }, () => {
  const folder = mkdtempSync(join(tmpdir(), "halley-types-"));
  const types = new URL("halley.d.ts", SOURCE);
  copyFileSync(types, join(folder, "halley.d.mts"));
  copyFileSync(types, join(folder, "halley.d.ts"));
  writeFileSync(join(folder, "module.mts"), `import Default, { Halley, type Subscription } from "./halley.mjs";\n${USE}export { Default };`);
  writeFileSync(join(folder, "script.ts"), `type Subscription<T> = import("./halley").Subscription<T>;\nlet later: Halley;\n${USE}later = halley;`);
  for (const files of [["module.mts"], ["halley.d.ts", "script.ts"]]) {
    const given = ["--strict", "--noEmit", "--target", "es2020", "--module", "nodenext", "--lib", "es2020,dom", ...files];
    const { status, stdout } = spawnSync(TSC, given, { cwd: folder, encoding: "utf8" });
    assert.equal(status, 0, stdout);
  }
  rmSync(folder, { recursive: true });
});

test("lines are cut wherever the pieces end", () => {
  const text = "one\ntwo\r\nthree\rfour\n\nfünf\u2028x\n";
  const expected = ["one", "two", "three", "four", "", "fünf\u2028x"];
  for (let size = 1; size <= text.length; size += 1) {
    const lines = [];
    const read = lineReader((line) => lines.push(line));
    for (let at = 0; at < text.length; at += size) read(text.slice(at, at + size));
    assert.deepEqual(lines, expected, `pieces of ${size}`);
  }
});

test("event streams are read as the standard says", () => {
  const messages = [];
  const read = sseReader((message) => messages.push(message));
  const stream = [
    ": padding", "retry: 1500", "",
    "event: cursor", "id: c1", "data: c1", "",
    "id: c2", "event: quote", "data: {\"offset\":1,", "data:\"cursor\":\"c2\"}", "",
    "event: gap", "id: c3", "data: {\"gap\":{\"reason\":\"trimmed\"},\"cursor\":\"c3\"}", "",
    "data: {\"unfinished\":true}",
  ];
  for (const piece of stream.join("\n").match(/[^]{1,7}/g)) read(piece);
  assert.deepEqual(messages, [
    { retry: 1500 }, { cursor: "c1" }, { offset: 1, cursor: "c2" }, { gap: { reason: "trimmed" }, cursor: "c3" },
  ]);
});

test("the backoff has full jitter and a bound", () => {
  const times = { base: 100, max: 1_000 };
  for (const [failures, bound] of [[0, 100], [1, 200], [3, 800], [4, 1_000], [2_000, 1_000]]) {
    const drawn = Array.from({ length: 2_000 }, () => backoff(failures, times));
    assert.ok(Math.min(...drawn) < bound / 10 && Math.max(...drawn) > bound * 0.9, `after ${failures}`);
    assert.ok(drawn.every((delay) => delay >= 0 && delay < bound), `after ${failures}`);
  }
});

test("refusals are a node's own only if they say so", () => {
  const text = "{\"type\":\"urn:halley:error:draining\",\"status\":503,\"detail\":\"going down\"}";
  assert.deepEqual(refusal({ status: 503, text, after: "3" }), {
    retry: 3_000, error: { code: "draining", status: 503, detail: "going down" }, long: false,
  });
  for (const other of ["<html>", "null", "{}", undefined]) {
    assert.deepEqual(refusal({ status: 502, text: other, after: null }), { retry: 0, error: undefined, long: false });
  }
  assert.equal(refusal({ status: 404, text: text.replace("draining", "not_found") }).error, undefined);
  assert.equal(refusal({ status: 414, text: "<html>" }).long, true);
  const { retry } = refusal({ status: 503, after: new Date(Date.now() + 10_000).toUTCString() });
  assert.ok(retry > 8_000 && retry <= 10_000, `${retry}`);
});

test("a transport that fails is avoided, until it is known to work", () => {
  const told = [];
  const times = { base: 100, max: 1_000, better: 50, first: 100, silence: 1_000 };
  const names = ["ws", "stream", "poll"];
  const wire = new Wire({ nodes: ["http://a", "http://b"], names, times }, (...one) => told.push(one));
  const feed = { failures: 0 };
  const link = (name, opened) => ({ name, node: wire.nodes[wire.at], opened, began: performance.now() });
  const end = (name, opened, outcome = {}) => wire.judge(feed, link(name, opened), { retry: 0, ...outcome });
  assert.equal(wire.choose(), "ws");
  const first = wire.at;
  assert.equal(end("ws", false), 0, "the next transport is tried at once");
  assert.equal(wire.at, 1 - first, "at the next node");
  assert.equal(wire.choose(), "stream");
  // Silence of one stream is held against the others; long polls are not streams.
  assert.equal(end("stream", false, { silent: true }), 0);
  assert.equal(wire.choose(), "poll");
  wire.opened({ name: "poll", node: "http://a", feed });
  assert.deepEqual(told, [["open", { node: "http://a", transport: "poll" }]]);
  // What has worked is not to blame for a lost node, but for all of them.
  assert.equal(end("poll", true) <= 100, true);
  assert.equal(told.at(-1)[0], "closed");
  assert.equal(wire.choose(), "poll");
  for (let n = 0; n < 4; n += 1) end("poll", false);
  assert.notEqual(wire.choose(), "poll");
});

test("waiting times that a node asks for are kept when there is no other", () => {
  const times = { base: 1, max: 1, better: 50 };
  const outcome = { error: { code: "draining" }, retry: 7_000 };
  const delays = (nodes) => {
    const wire = new Wire({ nodes, names: ["poll"], times }, () => {});
    const feed = { failures: 0 };
    return nodes.map(() => wire.judge(feed, { name: "poll", node: wire.nodes[wire.at] }, outcome));
  };
  assert.deepEqual(delays(["http://a"]), [7_000]);
  const [one, two] = delays(["http://a", "http://b"]);
  assert.ok(one <= 1, "the other one is asked at once");
  assert.equal(two, 7_000);
});

test("who has a transport of its own waits like the others when nobody answers", () => {
  const wire = new Wire({ nodes: ["http://a"], names: ["stream", "poll"], times: { base: 100, max: 1_000, better: 50 } }, () => {});
  const feed = { failures: 0, long: true };
  assert.deepEqual([wire.choose(), wire.choose(feed)], ["stream", "poll"]);
  assert.ok(wire.judge(feed, { name: "poll", node: "http://a" }, { retry: 0 }) > 0);
});

/** A node that says what it is told to. */
async function node(onRequest) {
  const server = createServer((request, response) => {
    let body = "";
    request.on("data", (chunk) => { body += chunk; });
    request.on("end", () => onRequest(request, response, body && JSON.parse(body)));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close(server.closeAllConnections()) };
}

/** The same for tests that count requests: it keeps to itself the stream that a client opens after a second, as a trial. */
function countingNode(onRequest) {
  const isTrial = ({ url }) => /channel=%2F\d+(_\d+){3}$/.test(url);
  return node((request, response, body) =>
    (isTrial(request) ? line(response, { keepalive: true, cursor: "c0" }) : onRequest(request, response, body)));
}

/** What a subscriber's request asks for, wherever it says so. */
function query({ url }, body) {
  const given = new URL(url, "http://x").searchParams;
  return body || { channels: given.getAll("channel"), since: given.get("since"), wait: Number(given.get("wait")) };
}

const line = (response, ...messages) => messages.forEach((message) => response.write(`${JSON.stringify(message)}\n`));
const envelope = (offset) => ({ channel: "/a", offset, cursor: `c${offset}`, time: 1, data: offset });

test("a publish is sent again with its key, in its order, and settled once", async () => {
  const bodies = [];
  const server = await node((request, response, body) => {
    bodies.push(body);
    if (bodies.length === 1) return request.socket.destroy();
    const results = body.map(({ channel, data }) => {
      if (data === "bad") return { channel, error: { code: "body_invalid", detail: "bad" } };
      if (bodies.length === 2 && data > 1) return { channel, error: { code: data === 2 ? "no_leader" : "aborted" } };
      return { channel, offset: data, cursor: `c${data}`, duplicate: false };
    });
    response.end(JSON.stringify(results));
  });
  const client = new Halley({ nodes: [server.url], retry: QUICK });
  const [one, bad, two, three] = await Promise.allSettled(
    [1, "bad", 2, 3].map((data) => client.publish("/a", data, { type: "t" })));
  assert.deepEqual([one.value.offset, two.value.offset, three.value.offset], [1, 2, 3]);
  assert.equal(bad.reason.code, "body_invalid");
  assert.deepEqual(bodies.map((body) => body.map(({ data }) => data)), [[1, "bad", 2, 3], [1, "bad", 2, 3], [2, 3]]);
  assert.deepEqual(bodies[2].map(({ key }) => key), bodies[0].slice(2).map(({ key }) => key));
  assert.equal(new Set(bodies[0].map(({ key }) => key)).size, 4);
  server.close();
});

test("an event without a key is given one, however that is said", async () => {
  const keys = [];
  const server = await node((request, response, body) => {
    keys.push(...body.map(({ key }) => key));
    response.end(JSON.stringify(body.map(() => ({ offset: 1 }))));
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  for (const options of [{}, { key: undefined }, { key: null }, { key: "mine" }]) await client.publish("/a", 1, options);
  assert.deepEqual([keys.pop(), new Set(keys).size, keys.every((key) => key.length > 8)], ["mine", 3, true]);
  server.close();
});

test("where a node takes less at once, events go in smaller parts, and one that is too large alone is refused", async () => {
  const sizes = [];
  const got = [];
  const server = await node((request, response, body) => {
    sizes.push(body.length);
    if (body.length > 10 || body.some(({ data }) => data === "large")) return refuse(response, 413, "payload_too_large");
    got.push(...body.map(({ data }) => data));
    return response.end(JSON.stringify(body.map(({ data }) => ({ offset: data }))));
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  const all = Array.from({ length: 100 }, (_, n) => (n === 50 ? "large" : n));
  const results = await Promise.allSettled(all.map((data) => client.publish("/a", data)));
  assert.deepEqual(results.map(({ value, reason }) => (value ? value.offset : reason.code)), all.map((data) => (data === "large" ? "payload_too_large" : data)));
  assert.deepEqual(got, all.filter((data) => data !== "large"));
  assert.ok(sizes.length < 40, `${sizes}`);
  server.close();
});

test("handlers run one after the other, and the cursor is stored behind them", async () => {
  const asked = [];
  const server = await countingNode((request, response) => {
    asked.push(new URL(request.url, "http://x").searchParams.get("since"));
    line(response, { keepalive: true, cursor: "c0" }, envelope(1), envelope(2), envelope(3));
  });
  const kept = new Map();
  const storage = { getItem: (key) => kept.get(key) || null, setItem: (key, value) => kept.set(key, value) };
  const client = new Halley({ nodes: [server.url], transports: ["stream"], storage, retry: QUICK });
  const seen = [];
  let goOn;
  const subscription = client.subscribe("/a", { since: "earliest" }, async ({ offset }) => {
    seen.push([offset, kept.get("halley:/a")]);
    if (offset === 2) await new Promise((resolve) => { goOn = resolve; });
    if (offset === 1) throw Object.assign(new Error("of the test, to be reported"), { stack: "" });
  });
  await until(() => goOn, () => JSON.stringify(seen));
  assert.deepEqual(seen, [[1, "c0"], [2, "c1"]]);
  assert.equal(subscription.cursor, "c1");
  goOn();
  await until(() => kept.get("halley:/a") === "c3", () => JSON.stringify(seen));
  client.close();
  const again = new Halley({ nodes: [server.url], transports: ["stream"], storage, retry: QUICK });
  again.subscribe("/a", { since: "earliest" }, () => {});
  await until(() => asked.length === 2, () => JSON.stringify(asked));
  assert.deepEqual(asked, ["earliest", "c3"]);
  again.close();
  server.close();
});

test("the outcome of a publish that is given up is unknown, whatever was said last", async () => {
  const server = await node((request, response) => {
    setTimeout(() => refuse(response, 503, "no_leader"), 400);
  });
  const client = new Halley({ nodes: server.url, retry: { ...QUICK, publish: 300 } });
  // An earlier attempt may have been stored.
  await assert.rejects(client.publish("/a", 1), { code: "unknown_outcome", status: 503 });
  client.close();
  server.close();
});

test("a refusal says whether an earlier attempt may have stored the event", async (t) => {
  const codes = [];
  const server = await node((request, response) => {
    const code = codes.shift();
    return code ? response.end(JSON.stringify([{ error: { code } }])) : request.socket.destroy();
  });
  t.after(() => server.close());
  const client = new Halley({ nodes: server.url, retry: QUICK });
  for (const [earlier, maybeStored] of [
    [[], undefined], [["no_leader"], undefined], [[null], true], [["internal"], true], [["unknown_outcome", "no_leader"], true],
  ]) {
    codes.push(...earlier, "forbidden");
    await assert.rejects(client.publish("/a", 1), { code: "forbidden", maybeStored }, `${earlier}`);
  }
});

test("what may be stored is not sent again after the computer has slept while a token was fetched", async (t) => {
  const got = [];
  const server = await node((request, response, body) => {
    got.push(...body.map(({ data }) => data));
    if (got.length === 1) return request.socket.destroy();
    return got.length === 2 ? refuse(response, 401, "unauthenticated") : response.end('[{"offset":2}]');
  });
  const { now } = Date;
  t.after(() => {
    Date.now = now;
    server.close();
  });
  const token = () => {
    if (got.length) Date.now = () => now() + 11 * 60_000;
    return `t${got.length}`;
  };
  const client = new Halley({ nodes: server.url, retry: QUICK, token });
  await assert.rejects(client.publish("/a", 1), { code: "unknown_outcome" });
  await client.publish("/a", 2);
  assert.deepEqual(got, [1, 1, 2]);
  client.close();
});

test("a cursor that is foreign is told as a gap, and reading starts with what there is", async () => {
  const asked = [];
  const server = await countingNode((request, response) => {
    const since = new URL(request.url, "http://x").searchParams.get("since");
    asked.push(since);
    if (since === "old-1") {
      response.writeHead(410, { "Content-Type": "application/problem+json" });
      return response.end("{\"type\":\"urn:halley:error:cursor_foreign\",\"status\":410}");
    }
    return line(response, { keepalive: true, cursor: "c0" }, envelope(1));
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: QUICK });
  const told = [];
  client.addEventListener("gap", ({ gap }) => told.push(gap));
  const subscription = client.subscribe(["/a", "/b/*"], { since: "old-1" }, (event) => told.push(event.offset));
  await until(() => told.length === 3, () => JSON.stringify(told));
  assert.deepEqual(told, [
    { channel: "/a", reason: "foreign_cursor" }, { pattern: "/b/*", reason: "foreign_cursor" }, 1,
  ]);
  assert.deepEqual(asked, ["old-1", "earliest"]);
  assert.equal(subscription.closed, undefined);
  client.close();
  server.close();
});

test("what will not change closes the subscription", async () => {
  const server = await node((request, response) => {
    response.writeHead(400, { "Content-Type": "application/problem+json" });
    response.end("{\"type\":\"urn:halley:error:channel_invalid\",\"status\":400,\"detail\":\"no\"}");
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream", "poll"], retry: QUICK });
  const closed = once(client, "closed");
  const events = [];
  for await (const event of client.subscribe("/meta/a")) events.push(event);
  const [{ reason, error, final }] = await closed;
  assert.deepEqual([reason, error.detail, final, events], ["channel_invalid", "no", true, []]);
  server.close();
});

test("mistakes are told at the call that makes them", () => {
  const client = new Halley({ nodes: ["http://a"] });
  for (const name of ["a", "", "/", "/a/", "/a//b", "/a*", "/*/b", "/a/***", "/a b", undefined, null, {}]) {
    assert.throws(() => client.subscribe(name, {}, () => {}), /no channel: write "\/chat\/lobby"/, `${name}`);
  }
  assert.throws(() => client.subscribe(["/a", "b"], {}, () => {}), /"b" is no channel/);
  assert.throws(() => client.subscribe("/a/", {}, () => {}), /no slash at its end/);
  assert.throws(() => client.subscribe("/a", "beginning", () => {}), /since: "beginning" is none of/);
  assert.throws(() => client.subscribe("/a", 10, () => {}), /since: "10" is none of/);
  for (const since of ["Latest", "beginning", "last:", "last:x", "last 10", {}, 10, ["latest"]]) {
    assert.throws(() => client.subscribe("/a", { since }, () => {}), /none of "latest", "earliest", "last:10" and a cursor/, `${since}`);
  }
  for (const handler of ["on", {}, 1]) assert.throws(() => client.subscribe("/a", {}, handler), /no function: write subscribe/);
  assert.equal(client.subscriptions.size, 0);
  for (const [url, right] of [
    ["localhost:8080", "http://localhost:8080"], ["example.com", "http://example.com"], ["example.com/events/", "http://example.com/events"],
    ["ws://a", "http://a"], ["wss://a/v1/", "https://a"], ["http://a/v1", "http://a"], ["https://a/events/v1", "https://a/events"],
    ["http://a/halley.js", "http://a"], ["http://a/events/halley/1/halley.mjs?v=2", "http://a/events"],
  ]) {
    const help = { name: "TypeError", message: `nodes: "${url}" is no base URL: write "${right}"` };
    for (const nodes of [url, ["http://b", url]]) assert.throws(() => new Halley({ nodes }), help);
    assert.deepEqual(new Halley({ nodes: right }).wire.nodes, [right]);
  }
  assert.throws(() => new Halley(27000), /"27000" is no base URL/);
  assert.throws(() => new Halley({ nodes: "" }), /"" is no base URL: write "https:\/\/events/);
  assert.throws(() => new Halley({ nodes: ["http://a"], transports: ["websocket"] }), /"websocket" is none of ws, stream/);
});

test("what is meant simply works, as does what worked before", async (context) => {
  const asked = [];
  const server = await countingNode((request, response) => {
    const { channels, since } = query(request);
    asked.push(`${channels} ${since}`);
    return line(response, { keepalive: true, cursor: "c0" }, envelope(1));
  });
  const warned = context.mock.method(console, "warn", () => {}).mock;
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  const got = [];
  const handler = ({ offset }) => got.push(offset);
  client.subscribe("/1", handler);
  client.subscribe("/2", handler, { since: "earliest" });
  client.subscribe("/3", null, handler);
  client.subscribe("/4", { since: null }, handler);
  client.subscribe("/5", "earliest", handler);
  client.subscribe("/6", handler, "last:5");
  client.subscribe("/7", [], handler); // an empty object of PHP
  client.subscribe("/8", () => {}, handler);
  await until(() => got.length === 8, () => `${asked}`);
  assert.deepEqual(asked.sort(), ["/1 latest", "/2 earliest", "/3 latest", "/4 latest", "/5 earliest", "/6 last:5", "/7 latest", "/8 latest"]);
  for (const name of ["/ünï/日本語/😀", "/$sysop", "/...", "/a%2Fb", "/a&b=c", "/*", "/**", "/a/*"]) client.subscribe(name, {}).close();
  for (const since of ["1x8k3f.0-2t", "last:10", undefined]) client.subscribe("/a", { since }, undefined).close();
  assert.equal(warned.callCount(), 0);
  client.close();
  server.close();
});

test("nodes and transports may be missing, and nodes may stand alone", async (context) => {
  const warned = context.mock.method(console, "warn", () => {}).mock;
  const { wire } = new Halley({ nodes: "http://a", transports: "poll" });
  for (const nodes of ["http://a", " http://a/ ", ["http://a"], new URL("http://a"), [null, "http://a", undefined]]) {
    assert.deepEqual(new Halley({ nodes }).wire.nodes, wire.nodes);
  }
  assert.deepEqual([new Halley("http://a").wire.nodes, new Halley(["http://a", "http://b"]).wire.nodes], [["http://a"], ["http://a", "http://b"]]);
  for (const url of ["http://node.js", "http://v1", "HTTPS://a/v10", "http://a/halley/1", "http://[::1]:80/x.y"]) assert.deepEqual(new Halley(url).wire.nodes, [url]);
  const byDefault = new Halley();
  for (const none of [null, {}, { nodes: null, transports: null }, { nodes: [], transports: [] }, { nodes: [null] }]) {
    const { wire: { nodes, names } } = new Halley(none);
    assert.deepEqual([nodes, names], [byDefault.wire.nodes, byDefault.wire.names]);
  }
  assert.equal(warned.callCount(), 0);
  new Halley({ nodes: "http://a", transports: "xhr" });
  assert.match(warned.calls[0].arguments[0], /nothing here can use the transports: xhr/);
  // Of the page's own origin.
  for (const url of ["", "/events", "//b"]) {
    const { client } = await open(context, {}, { nodes: url }, { location: new URL("http://a/b") });
    assert.deepEqual(client.wire.nodes, [url]);
    client.close();
  }
});

test("unknown settings are said in the console, once", (context) => {
  const warned = context.mock.method(console, "warn", () => {}).mock;
  for (let n = 0; n < 2; n += 1) new Halley({ nodes: ["http://a"], node: "http://b", retry: { base: 1, maximum: 2 } });
  const client = new Halley({ nodes: ["http://a"] });
  client.subscribe("/a", { sinse: "earliest" }).close();
  assert.deepEqual(warned.calls.map(({ arguments: [text] }) => text), [
    "Halley: unknown in new Halley(): node, maximum", "Halley: unknown in subscribe(): sinse",
  ]);
});

test("a subscription that nobody reads is told", async (context) => {
  const warned = context.mock.method(console, "warn", () => {}).mock;
  const server = await node((request, response) => {
    if (request.url.includes("refused")) return refuse(response, 403, "forbidden");
    const more = setInterval(() => line(response, { keepalive: true, cursor: "c0" }), 500);
    return response.on("close", () => clearInterval(more));
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: QUICK });
  client.subscribe("/read", () => {});
  client.subscribe("/unread", undefined);
  client.subscribe("/refused");
  await until(() => warned.callCount() === 2, () => "two warnings");
  for (const [n, name] of ["refused", "unread"].entries()) {
    assert.match(warned.calls[n].arguments[0], new RegExp(`nobody reads /${name}: write subscribe`));
  }
  client.close();
  server.close();
});

test("a subscription that is read twice is told", async (context) => {
  const warned = context.mock.method(console, "warn", () => {}).mock;
  const server = await node((request, response) => line(response, { keepalive: true, cursor: "c0" }, envelope(1), envelope(2)));
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  const subscription = client.subscribe("/twice", () => {});
  assert.equal(warned.callCount(), 0);
  for await (const { offset } of subscription) if (offset) break;
  assert.match(warned.calls[0].arguments[0], /two read \/twice: write a handler or a loop/);
  for await (const event of subscription) assert.fail(event);
  assert.equal(warned.callCount(), 1);
  server.close();
});

test("a closed client lets its program end", async () => {
  const server = await node((request, response) => {
    const more = setInterval(() => line(response, { keepalive: true, cursor: "c0" }), 200);
    return response.on("close", () => clearInterval(more));
  });
  const program = `
    import { Halley } from ${JSON.stringify(SOURCE)};
    const client = new Halley({ nodes: ${JSON.stringify(server.url)}, transports: "stream" });
    client.subscribe("/a", () => {});
    setTimeout(() => client.close(), 1_500); // while it tries whether the stream is held back
    setTimeout(() => process.exit(1), 60_000).unref();`;
  const code = await start(process.execPath, ["--input-type=module", "--eval", program], { stdio: "inherit" }).ended;
  assert.equal(code, 0);
  server.close();
});

test("what a node refuses is in the console once, unless somebody listens", async (context) => {
  const reported = context.mock.method(console, "error", () => {}).mock;
  const server = await node((request, response) => refuse(response, 403, "forbidden", "no right to subscribe"));
  for (const type of [undefined, "closed", "error"]) {
    const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: QUICK });
    const heard = [];
    if (type) client.addEventListener(type, ({ error }) => heard.push(error.code));
    const subscriptions = ["/a", "/b"].map((name) => client.subscribe(name, () => {}));
    await until(() => subscriptions.every(({ closed }) => closed), () => "closed");
    assert.deepEqual(heard, type ? ["forbidden", "forbidden"] : []);
    client.close();
  }
  assert.deepEqual(reported.calls.map(({ arguments: [text] }) => text).sort(), [
    "Halley refuses /a: no right to subscribe", "Halley refuses /b: no right to subscribe",
  ]);
  server.close();
});

test("what nobody listens for any more is in the console again", async (context) => {
  const reported = context.mock.method(console, "error", () => {}).mock;
  const server = await node((request, response) => refuse(response, 403, "forbidden"));
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  const heard = [];
  const listener = function listener({ error }) { heard.push(this === client && error.code); };
  const object = { handleEvent({ error }) { heard.push(this === object && error.code); } };
  const life = new AbortController();
  const refused = async () => {
    const subscription = client.subscribe("/a", () => {});
    await until(() => subscription.closed, () => "refused");
    return [heard.splice(0).length, reported.callCount()];
  };
  client.on("error", listener).on("error", listener);
  assert.deepEqual(await refused(), [1, 0]);
  client.removeListener("error", listener);
  assert.deepEqual(await refused(), [0, 1]);
  client.once("closed", listener);
  assert.deepEqual([await refused(), await refused()], [[1, 1], [0, 2]]);
  client.addEventListener("error", object, { signal: life.signal });
  assert.deepEqual(await refused(), [1, 2]);
  life.abort();
  assert.deepEqual(await refused(), [0, 3]);
  server.close();
});

test("a stream that is held back is left for long polls, and tried again", async () => {
  let holds = true;
  const asked = [];
  const server = await node((request, response, body) => {
    const { pathname } = new URL(request.url, "http://x");
    asked.push(pathname);
    if (pathname === "/v1/poll") {
      const { since, wait } = query(request, body);
      const answer = () => response.end(JSON.stringify({ cursor: "c1", events: since === "c1" ? [] : [envelope(1)] }));
      return wait ? setTimeout(answer, 100) : answer();
    }
    response.writeHead(200);
    response.flushHeaders();
    if (holds) return undefined;
    line(response, { keepalive: true, cursor: "c1" }, envelope(2));
    // The first words alone do not show that nothing is held back.
    const more = setInterval(() => line(response, { keepalive: true, cursor: "c2" }), 500);
    return response.on("close", () => clearInterval(more));
  });
  const client = new Halley({
    nodes: [server.url], transports: ["stream", "sse", "poll"], retry: { ...QUICK, first: 1_000, better: 1_000 },
  });
  const places = [];
  for (const type of ["open", "moved"]) client.addEventListener(type, ({ transport }) => places.push(`${type} ${transport}`));
  const got = [];
  client.subscribe("/a", { since: "earliest" }, ({ offset }) => got.push(offset));
  await until(() => got.length === 1, () => JSON.stringify(asked));
  assert.deepEqual(places, ["open poll"]);
  assert.ok(!asked.includes("/v1/sse"), "sse is tried beside the polls only");
  holds = false;
  await until(() => got.length === 2, () => JSON.stringify(asked));
  assert.equal(places[1], "moved stream");
  assert.deepEqual(got, [1, 2]);
  client.close();
  server.close();
});

test("a buffer through which events push each other is found out", async () => {
  const server = await node((request, response, body) => {
    if (request.url.startsWith("/v1/poll")) {
      const answer = () => response.end(JSON.stringify({ cursor: `c${offset}`, events: [envelope(offset += 1)] }));
      return setTimeout(answer, query(request, body).wait && 100);
    }
    line(response, { keepalive: true, cursor: "c0" });
    // Signs of life alone stay in the buffer.
    if (!request.url.includes("channel=%2Fa")) return undefined;
    const more = setInterval(() => line(response, envelope(offset += 1)), 100);
    return response.on("close", () => clearInterval(more));
  });
  let offset = 0;
  const client = new Halley({ nodes: [server.url], transports: ["stream", "poll"], retry: { ...QUICK, silence: 4_000 } });
  const places = [];
  for (const type of ["open", "moved"]) client.addEventListener(type, ({ transport }) => places.push(transport));
  const got = [];
  client.subscribe("/a", { since: "earliest" }, (event) => got.push(event.offset));
  await until(() => places.length === 2, () => `${got.length} events by ${places}`);
  assert.deepEqual(places, ["stream", "poll"]);
  client.close();
  server.close();
});

test("subscriptions leave connections for publishing, and those in excess take turns", async () => {
  const names = Array.from({ length: 8 }, (_, n) => `/${n}`);
  const held = new Map();
  const waits = [];
  const server = await node((request, response, body) => {
    if (!request.url.startsWith("/v1/poll")) {
      const name = new URL(request.url, "http://x").searchParams.get("channel");
      if (names.includes(name)) held.set(name, response);
      return line(response, { keepalive: true, cursor: "c0" }, { ...envelope(1), channel: name });
    }
    const { channels: [channel], since, wait } = query(request, body);
    waits.push(wait);
    const events = since === "c1" ? [] : [{ ...envelope(1), channel }];
    return setTimeout(() => response.end(JSON.stringify({ cursor: "c1", events })), wait && 100);
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream", "poll"], retry: QUICK });
  const got = [];
  names.forEach((name) => client.subscribe(name, { since: "earliest" }, ({ channel }) => got.push(channel)));
  await until(() => got.length === names.length && waits.length > 20, () => `${got}`);
  assert.deepEqual([got.sort(), [...held.keys()].sort()], [names, names.slice(0, 4)]);
  assert.deepEqual([...new Set(waits)], [0, 1]);
  // A node that ends its streams has them back, though others poll meanwhile.
  const ended = [...held.values()];
  held.clear();
  ended.forEach((response) => response.end());
  await until(() => held.size === 4, () => `${[...held.keys()]}`);
  client.close();
  server.close();
});

test("who asks for more than fits into an address polls, and nobody else is disturbed", async () => {
  const asked = [];
  const server = await node((request, response, body) => {
    const { channels } = query(request, body);
    if (channels[0].startsWith("/a")) asked.push(`${request.url.slice(4, 8)} ${channels.length}`);
    if (!body && channels.length > 1) return response.writeHead(414).end("<html>");
    if (!body) return line(response, { keepalive: true, cursor: "c0" }, envelope(1));
    const events = body.since === "c1" ? [] : [envelope(2)];
    return setTimeout(() => response.end(JSON.stringify({ cursor: "c1", events })), body.wait && 5_000);
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream", "sse", "poll"], retry: { ...QUICK, better: 100 } });
  const got = [];
  client.subscribe("/a", { since: "earliest" }, ({ offset }) => got.push(offset));
  await until(() => got.length === 1, () => `${asked}`);
  client.subscribe(["/a1", "/a2"], { since: "earliest" }, ({ offset }) => got.push(offset));
  await until(() => asked.length === 4, () => `${asked}`);
  assert.deepEqual([asked, got], [["stre 1", "stre 2", "poll 2", "poll 2"], [1, 2]]);
  client.close();
  server.close();
});

test("polls ask for fewer events where a node allows no more", async () => {
  const asked = [];
  const server = await node((request, response) => {
    const given = new URL(request.url, "http://x").searchParams;
    asked.push(`${given.get("channel")} ${given.get("limit")}`);
    if (given.get("limit") > 500 || given.get("since") === "last:2000") return refuse(response, 400, "parameter_invalid");
    return setTimeout(() => response.end(JSON.stringify({ cursor: "c1", events: given.get("since") === "c1" ? [] : [envelope(1)] })), given.get("wait") * 200);
  });
  const client = new Halley({ nodes: server.url, transports: "poll", retry: QUICK });
  const got = [];
  const told = hear(client);
  for (const name of ["/a", "/b"]) client.subscribe(name, () => got.push(name));
  await until(() => got.length === 2, () => `${asked}`);
  const first = ["/a", "/b"].flatMap((name) => asked.filter((one) => one.startsWith(name)).slice(0, 2));
  assert.deepEqual([first, told], [["/a 1000", "/a 100", "/b 1000", "/b 100"], [["open"]]]);
  const wrong = client.subscribe("/c", "last:2000", () => {});
  await until(() => wrong.closed, () => `${asked}`);
  assert.deepEqual(asked.filter((one) => one.startsWith("/c")), ["/c 100"]);
  client.close();
  server.close();
});

test("a stream that falls silent is begun anew where it stopped", async () => {
  const asked = [];
  const server = await node((request, response) => {
    const query = new URL(request.url, "http://x").searchParams;
    if (query.get("channel") !== "/a") return undefined; // an open trial would count as a connection
    asked.push(query.get("since"));
    return line(response, { keepalive: true, cursor: "c0" }, envelope(asked.length));
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: { ...QUICK, silence: 1_500 } });
  const reasons = [];
  client.addEventListener("closed", ({ reason, final }) => final || reasons.push(reason));
  const got = [];
  client.subscribe("/a", {}, ({ offset }) => got.push(offset));
  await until(() => got.length === 2, () => JSON.stringify(asked));
  assert.deepEqual([asked.slice(0, 2), got, reasons[0]], [["latest", "c1"], [1, 2], "silent"]);
  client.close();
  server.close();
});

test("a socket that is refused, or closed before it opens, does not end the program", { skip: !TRANSPORTS.includes("ws") && "no WebSocket" }, async () => {
  const asked = [];
  const server = await node((request, response) => {
    asked.push(request);
    if (asked.length === 1) request.socket.destroy();
    if (asked.length === 2) response.writeHead(502).end();
  });
  const client = new Halley({ nodes: server.url, transports: "ws", retry: QUICK });
  client.subscribe("/a", () => {});
  await until(() => asked.length >= 3, () => `${asked.length} attempts`);
  client.close();
  await until(() => asked[2].socket.destroyed, () => "the third attempt is given up");
  server.close();
});

test("a slow handler pauses the connection and loses nothing", async () => {
  const server = await node((request, response) => {
    const since = new URL(request.url, "http://x").searchParams.get("since");
    let offset = Number(since.slice(1)) || 0;
    line(response, { keepalive: true, cursor: `c${offset}` });
    const more = () => {
      for (let n = 0; n < 500 && offset < 6_000; n += 1) line(response, envelope(offset += 1));
      if (!response.destroyed) setTimeout(more, 5);
    };
    more();
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: QUICK });
  const got = [];
  let most = 0;
  const subscription = client.subscribe("/a", { since: "c0" });
  for await (const { offset } of subscription) {
    got.push(offset - 1);
    most = Math.max(most, subscription.queue.length);
    if (got.length % 500 === 0) await new Promise((resolve) => setTimeout(resolve, 50));
    if (offset === 6_000) break;
  }
  inOrder(got, 6_000);
  assert.ok(most <= 2_001, `${most} waited`);
  server.close();
});

test("durations do not come from the time of day", async (context) => {
  const asked = [];
  const server = await node((request, response) => {
    const { channels: [channel] } = query(request);
    if (channel !== "/a") return undefined;
    asked.push(channel);
    return line(response, { keepalive: true, cursor: "c0" }, envelope(asked.length));
  });
  const { now } = Date;
  let set = 0;
  context.mock.method(Date, "now", () => now() + set);
  for (const hours of [-1, 1]) {
    asked.length = set = 0;
    const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: { ...QUICK, silence: 2_500 } });
    const lost = [];
    client.addEventListener("closed", ({ reason, final }) => final || lost.push(reason));
    const got = [];
    client.subscribe("/a", ({ offset }) => got.push(offset));
    await until(() => got.length === 1, () => `${asked}`);
    await new Promise((resolve) => setTimeout(resolve, 1_100));
    set = hours * 3_600_000;
    const began = performance.now();
    await until(() => got.length === 2, () => `${asked}`);
    assert.ok(performance.now() - began < 5_000, `${hours} hours on`);
    // Ahead by an hour is what a computer is that has slept: it connects anew, and nothing was lost.
    assert.deepEqual(lost, hours > 0 ? [] : ["silent"]);
    client.close();
  }
  server.close();
});

test("a page may change JSON and fetch", async (context) => {
  const server = createServer((request, response) => {
    response.write("{\"keepalive\":true,\"cursor\":\"c0\"}\n{\"channel\":\"/a\",\"offset\":1,\"cursor\":\"c1\",\"data\":1}\n");
    if (request.method === "POST") response.end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const nodes = `http://127.0.0.1:${server.address().port}`;
  await (await fetch(nodes, { method: "POST" })).text(); // Node's own needs JSON the first time
  const wrong = () => { throw new Error("of the page"); };
  for (const [object, name] of [[JSON, "parse"], [JSON, "stringify"], [globalThis, "fetch"]]) context.mock.method(object, name, wrong);
  const client = new Halley({ nodes, transports: "stream", retry: QUICK });
  for await (const { offset } of client.subscribe("/a")) {
    assert.equal(offset, 1);
    break;
  }
  client.close();
  server.close(server.closeAllConnections());
});

test("what is retained of a channel is one call away", async () => {
  const asked = [];
  const server = await node((request, response) => {
    asked.push(request.url);
    if (asked.length === 1) return refuse(response, 503, "overloaded");
    if (request.url.includes("private")) return refuse(response, 403, "forbidden", "no right to subscribe: /private");
    const gap = { channel: "/a b", next: 4, reason: "trimmed" };
    return response.end(JSON.stringify({ cursor: "c5", gaps: [{ gap, cursor: "c3" }], events: [envelope(4), envelope(5)] }));
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  const { events, gaps, cursor } = await client.history("/chat/ü", { since: "last:2", limit: 10 });
  assert.deepEqual([events.map(({ offset }) => offset), gaps, cursor], [[4, 5], [{ channel: "/a b", next: 4, reason: "trimmed" }], "c5"]);
  await client.history("/a");
  assert.deepEqual(asked, [
    "/v1/history/chat/%C3%BC?since=last%3A2&limit=10", "/v1/history/chat/%C3%BC?since=last%3A2&limit=10",
    "/v1/history/a?since=earliest&limit=100",
  ]);
  const before = asked.length;
  const given = [null, { since: null, limit: null }, "latest", { since: "last:5" }, { since: "last:500" }, { since: "last:5000" }, { since: "last:500", limit: 7 }];
  for (const options of given) await client.history("/a", options);
  assert.deepEqual(asked.slice(before).map((url) => url.replace(/.*since=/, "")), [
    "earliest&limit=100", "earliest&limit=100", "latest&limit=100", "last%3A5&limit=100", "last%3A500&limit=500", "last%3A5000&limit=1000",
    "last%3A500&limit=7",
  ]);
  await assert.rejects(client.history("/a", { since: 10 }), /since: "10" is none of/);
  await assert.rejects(client.history("/private"), { code: "forbidden", message: "no right to subscribe: /private" });
  for (const name of ["a", "/a/", "/a/*", undefined, ["/a"], {}]) await assert.rejects(client.history(name), /is no channel: write/);
  server.close();
  const gone = new Halley({ nodes: server.url, retry: { base: 1, max: 1 } });
  await assert.rejects(gone.history("/a"), { code: "unknown_outcome" });
});

test("the last events come whole, however large they are", async () => {
  const all = Array.from({ length: 16 }, (_, index) => ({ ...envelope(index + 1), data: "\u6587".repeat(5e4) }));
  const asked = [];
  const server = await node((request, response) => {
    asked.push(request.url.replace(/.*since=/, ""));
    const [, from, limit] = /^(?:c(\d+)|.*)&limit=(\d+)$/.exec(asked.at(-1)).map((text) => Number(text || 0));
    const events = all.slice(from, from + Math.min(5, limit));
    return response.end(JSON.stringify({ cursor: `c${from + events.length}`, events }));
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  const { events, cursor } = await client.history("/a", { since: "last:16" });
  assert.deepEqual([events.map(({ offset }) => offset), cursor], [all.map(({ offset }) => offset), "c16"]);
  assert.deepEqual(asked, ["last%3A16&limit=100", "c5&limit=11", "c10&limit=6", "c15&limit=1"]);
  // As many as were asked for, or one answer.
  assert.equal((await client.history("/a", { since: "last:16", limit: 7 })).events.length, 7);
  assert.equal((await client.history("/a")).events.length, 5);
  server.close();
});

test("history is asked for again with another token, once", async () => {
  const asked = [];
  const server = await node((request, response) => {
    asked.push(shown(request));
    if (shown(request) !== "2") return refuse(response, 401, "unauthenticated");
    return response.end("{\"cursor\":\"c0\",\"events\":[]}");
  });
  let calls = 0;
  const client = new Halley({ nodes: server.url, retry: QUICK, token: () => `${calls += 1}` });
  assert.deepEqual(await client.history("/a"), { events: [], gaps: [], cursor: "c0" });
  const other = new Halley({ nodes: server.url, retry: QUICK, token: () => "3" });
  await assert.rejects(other.history("/a"), { code: "unauthenticated" });
  assert.deepEqual(asked, ["1", "2", "3", "3"]);
  server.close();
});

test("listeners can be added with on, for errors too", async () => {
  const server = await node((request, response) => refuse(response, 403, "forbidden"));
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  const told = [];
  const same = client.on("error", ({ error, subscription }) => told.push(error.code, subscription)).on("open", () => {});
  const subscription = client.subscribe("/a", () => {});
  await until(() => told.length, () => "an error");
  assert.deepEqual([same, told], [client, ["forbidden", subscription]]);
  server.close();
});

test("each connection is told, though a listener closes its last subscription", async () => {
  const server = await node((request, response) => line(response, { keepalive: true, cursor: "c0" }));
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  let opened = 0;
  client.on("open", () => {
    opened += 1;
    client.subscriptions.forEach((one) => one.close());
  });
  for (const count of [1, 2]) {
    client.subscribe("/a", () => {});
    await until(() => opened === count, () => `${opened}`);
  }
  client.close();
  server.close();
});

test("a subscription knows its state", async () => {
  let open;
  const server = await node((request, response) => {
    if (open) return request.socket.destroy();
    open = response;
    return line(response, { keepalive: true, cursor: "c0" });
  });
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  const subscription = client.subscribe("/a", () => {});
  assert.equal(subscription.state, "connecting");
  await until(() => subscription.state === "open", () => subscription.state);
  open.end();
  await until(() => subscription.state === "connecting", () => subscription.state);
  open = undefined;
  await until(() => subscription.state === "open", () => subscription.state);
  subscription.close();
  assert.equal(subscription.state, "closed");
  server.close();
});

/** Data that tempts whoever looks for it, as text. */
const RAW = [
  "12345678901234567890", "{\"id\":12345678901234567890,\"data\":[{\"data\":1.10}]}", "\"\\\"data\\\":1,}]\\\\\"", "[]", "null", `"${"\\n".repeat(500_000)}"`,
];
const rawEvent = (data, n) => `{"channel":"/a","offset":${n + 1},"cursor":"c${n + 1}","headers":{"data":"x"},"data":${data},"content_type":"a/b+json"}`;

for (const transport of ["stream", "sse", "poll", "ws"]) {
  test(`${transport}: large numbers can be had as they came`, async (context) => {
    const server = await node((request, response, body) => {
      if (transport === "stream") return response.write(RAW.map((data, n) => `${rawEvent(data, n)}\n`).join(""));
      if (transport === "sse") return response.write(RAW.map((data, n) => `data: ${rawEvent(data, n)}\n\n`).join(""));
      if (query(request, body).since !== "earliest") return undefined;
      return response.end(`{"cursor":"c9","gaps":[{"gap":{"reason":"trimmed"},"cursor":"c0"}],"events":[${RAW.map(rawEvent)}]}`);
    });
    const { Socket } = sockets(({ id, subscribe }, socket) => {
      if (subscribe) socket.onmessage({ data: `{"subscription":${id},"events":[${RAW.map(rawEvent)}],"cursor":"c9"}` });
    });
    const own = globalThis.WebSocket;
    globalThis.WebSocket = Socket;
    context.after(() => { globalThis.WebSocket = own; });
    const client = new Halley({ nodes: server.url, transports: transport, retry: QUICK });
    const got = [];
    client.subscribe("/a", { since: "earliest", raw: true }, ({ raw, data }) => got.push([raw, data]));
    await until(() => got.length === RAW.length, () => `${got.length}`);
    assert.deepEqual(got, RAW.map((raw) => [raw, JSON.parse(raw)]));
    client.close();
    server.close();
  });
}

test("what comes between the page and its node does not stop its publishes", async () => {
  const answers = [];
  const server = await node((request, response, body) => {
    const isLarge = body.some(({ data }) => data.length > 1_000);
    answers.push(isLarge);
    if (answers.length === 1) return response.end("null");
    // As a proxy says it.
    if (isLarge) return response.writeHead(413, { "Content-Type": "text/html" }).end("<h1>413</h1>");
    return response.end(JSON.stringify(body.map(() => ({ offset: 1 }))));
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  assert.equal((await client.publish("/a", "small")).offset, 1);
  const large = client.publish("/a", "x".repeat(2_000));
  const behind = client.publish("/a", "small");
  await assert.rejects(large, { code: "payload_too_large" });
  assert.equal((await behind).offset, 1);
  assert.deepEqual(answers, [false, false, true, true, false]);
  server.close();
});

test("what was published before a computer slept is not sent again", async (context) => {
  let requests = 0;
  const now = Date.now();
  const server = await node((request) => {
    requests += 1;
    // It may be stored. Nodes forget keys after ten minutes.
    context.mock.method(Date, "now", () => now + 11 * 60_000);
    request.socket.destroy();
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  const published = client.publish("/a", 1);
  await assert.rejects(published, { code: "unknown_outcome" });
  assert.equal(requests, 1);
  server.close();
});

test("a page hears what it publishes at once, and may ask for each answer on a channel of its own", async () => {
  const streams = new Map();
  const server = await node((request, response, body) => {
    if (!body) return setTimeout(() => {
      const [name] = query(request).channels;
      streams.set(name, response);
      line(response, { keepalive: true, cursor: "c0" });
    }, 100);
    body.forEach(({ channel }) => streams.has(channel) && line(streams.get(channel), { ...envelope(1), channel }));
    return response.end(JSON.stringify(body.map(() => ({ offset: 1 }))));
  });
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  const told = hear(client);
  const heard = [];
  for (let question = 0; question < 10; question += 1) {
    const name = `/reply/${question}`;
    const answers = client.subscribe(name, () => {
      heard.push(name);
      answers.close();
    });
    client.publish(name, question);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  await until(() => heard.length === 10, () => `${heard}`);
  // Another one, after none was left.
  told.length = 0;
  const last = client.subscribe("/last", () => {});
  await until(() => last.state === "open", () => last.state);
  assert.deepEqual(told, [["open"]]);
  client.close();
  server.close();
});

test("who is to come back later does, whatever others do", async () => {
  let requests = 0;
  const server = await node((request, response) => {
    requests += 1;
    if (requests < 3) return response.end(JSON.stringify({ events: [], cursor: "c0" }));
    response.setHeader("Retry-After", "10");
    return refuse(response, 429, "rate_limited");
  });
  const client = new Halley({ nodes: server.url, transports: "poll", retry: QUICK });
  client.subscribe("/a", () => {});
  await new Promise((resolve) => setTimeout(resolve, 200));
  client.subscribe("/b", () => {});
  await new Promise((resolve) => setTimeout(resolve, 2_000));
  assert.ok(requests < 10, `${requests} requests`);
  client.close();
  server.close();
});

test("a page may subscribe again while its client closes", async () => {
  const server = await node((request, response) => line(response, { keepalive: true, cursor: "c0" }));
  const client = new Halley({ nodes: server.url, transports: "stream", retry: QUICK });
  let times = 0;
  client.on("closed", () => {
    times += 1;
    if (times < 100) client.subscribe("/a", () => {});
  });
  client.subscribe("/a", () => {});
  client.close();
  assert.equal(times, 1);
  times = 100;
  client.close();
  server.close();
});

test("JSON, texts and bytes are published as what they are", async (context) => {
  const warned = context.mock.method(console, "warn", () => {}).mock;
  const bodies = [];
  const server = await node((request, response, body) => {
    bodies.push(...body.map(({ key, channel, ...event }) => event));
    response.end(JSON.stringify(body.map(() => ({ offset: 1 }))));
  });
  const client = new Halley({ nodes: server.url, retry: QUICK });
  const bytes = new Uint8Array([9, 0, 127, 255, 9]);
  const text = { content_type: "text/plain" };
  const binary = { content_type: "application/octet-stream" };
  for (const event of [
    // As the first client sent them.
    ["text"], [{ n: 1 }], [null], ["text", null], ["text", { content_type: "application/json" }], [1, { content_type: "application/x+json; a=b" }],
    [undefined, { text: "text", ...text }], [undefined, { base64: "AAE=", ...binary }],
    ["text", text], ["text", "text/plain"], [bytes], [bytes, { type: "t" }], [bytes, binary], [bytes.subarray(1, 4), binary], [bytes.buffer, binary],
  ]) await client.publish("/a", ...event);
  assert.equal(warned.callCount(), 0);
  await client.publish("/a", bytes, { content_type: "application/json" });
  assert.match(warned.calls[0].arguments[0], /bytes as application\/json become/);
  assert.deepEqual(bodies, [
    { data: "text" }, { data: { n: 1 } }, { data: null }, { data: "text" }, { data: "text", content_type: "application/json" },
    { data: 1, content_type: "application/x+json; a=b" },
    { text: "text", ...text }, { base64: "AAE=", ...binary },
    { text: "text", ...text }, { text: "text", ...text }, { base64: "CQB//wk=", ...binary }, { base64: "CQB//wk=", type: "t", ...binary },
    { base64: "CQB//wk=", ...binary }, { base64: "AH//", ...binary }, { base64: "CQB//wk=", ...binary },
    { data: { 0: 9, 1: 0, 2: 127, 3: 255, 4: 9 }, content_type: "application/json" },
  ]);
  await assert.rejects(client.publish("/a", new Blob(["text"]), text), /write publish\("\/a", await blob.arrayBuffer\(\)/);
  server.close();
});

// Pages.

/** Web Locks, as far as the client uses them. */
class Locks {
  constructor() {
    this.held = new Map();
    this.queued = [];
  }

  request(name, { signal, steal }, run) {
    return new Promise((resolve, reject) => {
      const one = { name, run, resolve, reject };
      if (signal) {
        signal.addEventListener("abort", () => {
          this.queued = this.queued.filter((other) => other !== one);
          reject(signal.reason);
        });
      }
      if (steal && this.held.has(name)) this.held.get(name).reject(new Error("stolen"));
      if (steal) this.held.delete(name);
      this.queued.push(one);
      this.next();
    });
  }

  next() {
    const one = this.queued.find(({ name }) => !this.held.has(name));
    if (!one) return;
    this.queued.splice(this.queued.indexOf(one), 1);
    this.held.set(one.name, one);
    Promise.resolve().then(one.run).then(one.resolve, one.reject).finally(() => {
      if (this.held.get(one.name) === one) this.held.delete(one.name);
      this.next();
    });
    this.next();
  }
}

/** Opens a page with `navigator`, as far as the client knows one; gives its client and what tells it an event. */
async function open(context, navigator, options, more) {
  const page = new EventTarget();
  const globals = { document: page, navigator, addEventListener: page.addEventListener.bind(page), ...more };
  const own = Object.keys(globals).map((name) => [name, Object.getOwnPropertyDescriptor(globalThis, name)]);
  for (const [name, value] of Object.entries(globals)) Object.defineProperty(globalThis, name, { value, configurable: true, writable: true });
  context.after(() => own.forEach(([name, before]) => (before ? Object.defineProperty(globalThis, name, before) : delete globalThis[name])));
  const client = new (await import(`${SOURCE}?page`)).Halley({ transports: "stream", retry: QUICK, ...options });
  return { client, tell: (type) => page.dispatchEvent(new Event(type)) };
}

/** A node whose streams say what has been published, to `open` connections. */
async function publishing() {
  const streams = new Set();
  let last = 0;
  const server = await countingNode((request, response) => {
    const { since } = query(request);
    const from = since === "latest" ? last : Number(since.slice(1));
    line(response, { keepalive: true, cursor: `c${from}` }, ...Array.from({ length: last - from }, (_, n) => envelope(from + n + 1)));
    streams.add(response);
    response.on("close", () => streams.delete(response));
  });
  return {
    ...server, streams,
    publish() {
      last += 1;
      streams.forEach((response) => line(response, envelope(last)));
    },
  };
}

for (const [away, back] of [["pagehide", "pageshow"], ["freeze", "resume"]]) {
  test(`${away}: a tab hands its place over at once, holds nothing, and is back with ${back}`, async (context) => {
    const server = await publishing();
    const locks = new Locks();
    const tabs = [];
    for (const name of ["/a", "/b"]) {
      const tab = await open(context, { locks, onLine: true }, { nodes: server.url });
      tabs.push(tab);
      tab.told = hear(tab.client);
      tab.got = [];
      tab.subscription = tab.client.subscribe(name, ({ offset }) => tab.got.push(offset));
      await until(() => tab.subscription.cursor, () => `${name} opens`);
    }
    const [one, two] = tabs;
    server.publish();
    await until(() => tabs.every(({ got }) => got.length === 1), () => "both read");
    assert.equal(one.client.tabs.leader, one.client.tabs.id);

    one.tell(away);
    const began = performance.now();
    await until(() => two.client.tabs.leader === two.client.tabs.id && server.streams.size === 1, () => "the other one connects");
    server.publish();
    await until(() => two.got.length === 2, () => "the other one reads on");
    assert.ok(performance.now() - began < 4_500, `${performance.now() - began} ms`);
    assert.deepEqual([locks.held.size, locks.queued.length, one.got], [2, 0, [1]]);

    one.tell(back);
    one.tell("pageshow"); // comes with every page, too
    await until(() => one.got.length === 2, () => "it is back");
    server.publish();
    await until(() => tabs.every(({ got }) => got.length === 3), () => "both read again");
    assert.deepEqual([one.got, two.got, server.streams.size], [[1, 2, 3], [1, 2, 3], 2]);
    assert.deepEqual(one.told, [["open"], ["closed", "asleep", false], ["open"]]);

    // One that others connect for has nothing to hand over.
    one.tell(away);
    await until(() => server.streams.size === 1 && locks.held.size === 2, () => "it is away again");
    server.publish();
    one.tell(back);
    await until(() => tabs.every(({ got }) => got.length === 4), () => "it is back again");
    tabs.forEach(({ client }) => client.close());
    server.close();
  });
}

test("a tab whose handler is slow leaves the connection where it is", async (context) => {
  const server = await publishing();
  const locks = new Locks();
  const tabs = [];
  for (const name of ["/a", "/b"]) {
    const { client } = await open(context, { locks, onLine: true }, { nodes: server.url });
    const subscription = client.subscribe(name, () => {});
    await until(() => subscription.cursor, () => `${name} opens`);
    tabs.push({ client, subscription });
  }
  const [one, { client: { tabs: two }, subscription }] = tabs;
  const ticks = async () => {
    for (let n = 0; n < 8; n += 1) {
      two.tick();
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    return two.leader;
  };
  subscription.detach(); // as with 2,000 events that wait
  assert.equal(await ticks(), one.client.tabs.id);
  subscription.attach();
  assert.equal(await ticks(), one.client.tabs.id);
  two.heard = -1e6;
  two.tick();
  await until(() => two.leader === two.id, () => "a leader that answers, and is cut off, is followed");
  tabs.forEach(({ client }) => client.close());
  server.close();
});

test("a tab that hangs keeps no new one waiting, and follows when it is back", async (context) => {
  const server = await publishing();
  const locks = new Locks();
  const options = { nodes: server.url, retry: {} };
  const { client: one } = await open(context, { locks, onLine: true }, options);
  const first = one.subscribe("/a", () => {});
  await until(() => first.cursor, () => "the first one opens");
  const { control } = one.tabs;
  const { onmessage } = control;
  control.onmessage = null;
  clearInterval(one.tabs.timer);

  const { client: two } = await open(context, { locks, onLine: true }, options);
  const got = [];
  const began = performance.now();
  const second = two.subscribe("/a", ({ offset }) => got.push(offset));
  await until(() => second.cursor, () => "the second one opens");
  server.publish();
  await until(() => got.length, () => "the second one reads");
  assert.ok(performance.now() - began < 30_000, `${performance.now() - began} ms`);

  control.onmessage = onmessage;
  one.tabs.tick();
  await until(() => one.tabs.leader === two.tabs.id && server.streams.size === 2, () => "the first one follows");
  assert.equal(two.tabs.leader, two.tabs.id);
  [one, two].forEach((client) => client.close());
  server.close();
});

test("a tab that others connect for is told of its connection, whenever it subscribes", async (context) => {
  const server = await publishing();
  const locks = new Locks();
  const { client: one } = await open(context, { locks, onLine: true }, { nodes: server.url });
  const first = one.subscribe("/b", () => {});
  await until(() => first.cursor, () => "the first one opens");
  const { client: two } = await open(context, { locks, onLine: true }, { nodes: server.url });
  await until(() => two.tabs.leader === one.tabs.id, () => "the second one follows");
  for (const client of [two, one]) {
    const told = [];
    client.on("open", ({ node: url, transport }) => told.push([url, transport]));
    for (const count of [1, 2]) {
      const subscription = client.subscribe("/a", () => {});
      await until(() => subscription.cursor, () => `${count}`);
      assert.deepEqual(told, Array(count).fill([server.url, "stream"]));
      if (count === 1) subscription.close();
    }
    first.close(); // the first one connects for the second one alone
  }
  [one, two].forEach((client) => client.close());
  server.close();
});

test("a node on the same computer needs no network", async (context) => {
  let asked = 0;
  const server = await countingNode((request, response) => {
    asked += 1;
    line(response, { keepalive: true, cursor: "c0" });
    if (asked === 1) setTimeout(() => response.end(), 100);
  });
  const { client } = await open(context, { onLine: false }, { nodes: server.url, retry: { base: 100 } });
  const began = performance.now();
  client.subscribe("/a", () => {});
  await until(() => asked === 2, () => "it connects again");
  assert.ok(performance.now() - began < 20_000, `${performance.now() - began} ms`);
  client.close();
  server.close();
});

test("a page publishes where it hears from, and tries the next node at once", async () => {
  const asked = [];
  const silent = await node((request, response) => {
    if (!request.url.startsWith("/v1/publish")) return refuse(response, 503, "draining");
    return asked.push("silent"); // its machine is gone
  });
  const broken = await node((request) => {
    asked.push("broken");
    request.socket.destroy();
  });
  const good = await node((request, response) => {
    if (!request.url.startsWith("/v1/publish")) return line(response, { keepalive: true, cursor: "c0" });
    return response.end("[{\"offset\":1}]");
  });
  for (let n = 0; n < 10; n += 1) {
    const client = new Halley({ nodes: [silent.url, good.url], transports: "stream", retry: { base: 1 } });
    const open = once(client, "open");
    client.subscribe("/a", () => {});
    await open;
    assert.equal((await client.publish("/a", 1)).offset, 1);
    client.close();
  }
  assert.deepEqual(asked, []);
  // It would wait for a minute and a half on average.
  while (asked.length === 0) {
    const client = new Halley({ nodes: [broken.url, good.url], retry: { base: 180_000, max: 180_000 } });
    assert.equal((await client.publish("/a", 1)).offset, 1);
    client.close();
  }
  [silent, broken, good].forEach((server) => server.close());
});

test("a publish that a node has not answered is not sent there again once the page has moved", async () => {
  const [asked, streams] = [[], []];
  let isGone = false;
  const [old, next] = await Promise.all(["old", "next"].map((name) => node((request, response) => {
    if (request.url.startsWith("/v1/publish")) {
      asked.push(name);
      return name === "next" && response.end("[{\"offset\":1}]");
    }
    if (name === (isGone ? "old" : "next")) return refuse(response, 503, "draining");
    streams.push(response);
    return line(response, { keepalive: true, cursor: "c0" });
  })));
  const client = new Halley({ nodes: [old.url, next.url], transports: "stream", retry: { base: 1, max: 1, silence: 1_000 } });
  const open = once(client, "open");
  client.subscribe("/a", () => {});
  await open;
  const published = client.publish("/a", 1);
  await until(() => asked.length, () => "it is asked");
  isGone = true;
  streams.forEach((stream) => stream.destroy());
  await until(() => client.place && client.place.node === next.url, () => "the page moves");
  await published;
  assert.deepEqual(asked, ["old", "next"]);
  client.close();
  [old, next].forEach((server) => server.close());
});

test("publishes wait no longer than an outage", async (context) => {
  const random = context.mock.method(Math, "random", () => 0.9).mock;
  const asked = [];
  let works = false;
  const server = await node((request, response, body) => {
    asked.push(request.url);
    random.resetCalls();
    if (!works) return request.socket.destroy();
    if (!body) return line(response, { keepalive: true, cursor: "c0" });
    return response.end(JSON.stringify(body.map(() => ({ offset: 1 }))));
  });
  const slow = { base: 60_000, max: 60_000 };
  for (const type of ["online", "visibilitychange", "open"]) {
    works = false;
    asked.length = 0;
    const { client, tell } = await open(context, { onLine: true }, { nodes: server.url, retry: slow });
    const published = client.publish("/a", 1);
    // The second attempt comes at once. Then a pause is drawn.
    await until(() => asked.length >= 2 && random.callCount(), () => type);
    works = true;
    const began = performance.now();
    if (type === "open") client.subscribe("/a", () => {});
    else tell(type);
    await published;
    assert.ok(performance.now() - began < 20_000, type);
    client.close();
  }
  server.close();
});

test("a page goes on alone where locks, channels or storage are refused", async (context) => {
  context.mock.method(console, "warn", () => {});
  const server = await node((request, response) => line(response, { keepalive: true, cursor: "c0" }, envelope(1)));
  const refuses = () => { throw new Error("refused"); };
  const storage = { getItem: refuses, setItem: refuses };
  Object.defineProperty(globalThis, "localStorage", { get: refuses, configurable: true });
  const { BroadcastChannel } = globalThis;
  const cases = {
    "locks on access": [{ get locks() { return refuses(); } }],
    "locks on request": [{ locks: { request: refuses } }],
    "locks later": [{ locks: { request: async () => refuses() } }],
    channels: [{ locks: new Locks() }, {}, refuses],
    "storage on access": [{}, { storage: "localStorage" }],
    "storage on use": [{}, { storage }],
  };
  for (const [name, [navigator, options, channel = BroadcastChannel]] of Object.entries(cases)) {
    globalThis.BroadcastChannel = channel;
    const { client } = await open(context, navigator, { nodes: server.url, ...options });
    const got = [];
    client.subscribe("/a", ({ offset }) => got.push(offset));
    await until(() => got.length, () => name);
    client.close();
  }
  globalThis.BroadcastChannel = BroadcastChannel;
  delete globalThis.localStorage;
  server.close();
});

// Tokens.

/** One that lives so many seconds, by a clock that is years behind. */
function token(seconds, serial = 0) {
  const claims = { sub: "ännä?>~", iat: 1_000_000_000, exp: 1_000_000_000 + seconds, serial };
  return `e30.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.c2ln`;
}

const shown = ({ headers }) => (headers.authorization || "").replace(/^Bearer /, "");
const refuse = (response, status, code, detail = "no") => {
  response.writeHead(status, { "Content-Type": "application/problem+json" });
  response.end(JSON.stringify({ type: `urn:halley:error:${code}`, status, detail }));
};

/** What a client says of its connection. */
function hear(client) {
  const told = [];
  for (const type of ["open", "closed"]) {
    client.addEventListener(type, ({ reason, error, final }) => told.push([type, reason, error && error.detail, final].filter((one) => one !== undefined)));
  }
  return told;
}

test("a page's function is asked once for all, and its token is in no address", async () => {
  const asked = [];
  const server = await countingNode((request, response, body) => {
    asked.push(`${request.url.split("?")[0]} ${shown(request)} ${request.url.includes("token")}`);
    if (Array.isArray(body)) return response.end(JSON.stringify(body.map(() => ({ offset: 1 }))));
    if (body) return setTimeout(() => response.end("{\"cursor\":\"c1\",\"events\":[]}"), body.wait && 5_000);
    return line(response, { keepalive: true, cursor: "c0" });
  });
  let calls = 0;
  const given = token(3_600);
  const options = {
    nodes: [server.url], retry: QUICK,
    token: () => {
      calls += 1;
      return `${given}\n`; // as files and programs end
    },
  };
  const client = new Halley({ ...options, transports: ["stream"] });
  assert.equal(calls, 0, "nobody needs it yet");
  const subscriptions = ["/a", "/b"].map((name) => client.subscribe(name, {}, () => {}));
  await client.publish("/a", 1);
  await until(() => subscriptions.every(({ cursor }) => cursor), () => `${asked}`);
  client.close();
  assert.equal(calls, 1);
  const polls = new Halley({ ...options, transports: ["poll"] });
  const subscription = polls.subscribe("/a", {}, () => {});
  await until(() => subscription.cursor, () => `${asked}`);
  polls.close();
  const expected = ["publish", "stream", "stream", "poll"].map((path) => `/v1/${path} ${given} false`);
  assert.deepEqual(asked.slice(0, 4).sort(), expected.sort());
  server.close();
});

test("a token is renewed before its end, by its own span of life, and nothing is lost or doubled", async () => {
  const asked = [];
  const server = await node((request, response) => {
    const { channels: [channel], since } = query(request);
    line(response, { keepalive: true, cursor: since === "earliest" ? "c0" : since });
    if (channel !== "/a") return undefined;
    asked.push([shown(request), since, Date.now()]);
    let offset = Number(since.slice(1)) || 0;
    const more = setInterval(() => line(response, envelope(offset += 1)), 20);
    return response.on("close", () => clearInterval(more));
  });
  const given = [];
  const client = new Halley({
    nodes: [server.url], transports: ["stream"], retry: QUICK,
    token: async () => {
      given.push(token(2, given.length));
      return given.at(-1);
    },
  });
  const told = hear(client);
  const got = [];
  client.subscribe("/a", { since: "earliest" }, ({ offset }) => got.push(offset - 1));
  await until(() => asked.length === 3 && got.length > 100, () => JSON.stringify(asked));
  client.close();
  inOrder(got, got.length);
  assert.deepEqual(asked.map(([one]) => one), given);
  const [first, second] = asked.map(([, , at]) => at);
  assert.ok(second - first > 1_400 && second - first < 2_600, `renewed after ${second - first} ms`);
  assert.deepEqual(told, [["open"], ["closed", "closed", true]], "the page need not know");
  server.close();
});

test("for a refused token another one is asked for at once, then with growing pauses, and the cursor is kept", async (context) => {
  context.mock.method(Math, "random", () => 0.6); // a pause would be 480 ms
  const asked = [];
  let good = ["2"];
  let open;
  const server = await node((request, response) => {
    const { channels: [channel], since } = query(request);
    if (channel !== "/a") return line(response, { keepalive: true, cursor: "c0" });
    asked.push([shown(request), since, Date.now()]);
    if (!good.includes(shown(request))) return refuse(response, 401, "unauthenticated", "the token is not valid");
    open = response;
    return line(response, { keepalive: true, cursor: since }, envelope(asked.length));
  });
  let calls = 0;
  const client = new Halley({
    nodes: [server.url], transports: ["stream"], retry: { ...QUICK, base: 800, max: 800 }, token: async () => `${calls += 1}`,
  });
  const told = hear(client);
  const got = [];
  client.subscribe("/a", { since: "c0" }, ({ offset }) => got.push(offset));
  await until(() => got.length === 1, () => JSON.stringify(asked));
  assert.deepEqual([asked.map(([one]) => one), told], [["1", "2"], [["open"]]]);
  assert.ok(asked[1][2] - asked[0][2] < 400, "at once");

  await new Promise((resolve) => setTimeout(resolve, 1_100));
  line(open, { end: { reason: "token_revoked", retry_ms: 60_000 }, cursor: "c2" });
  open.end();
  await until(() => told.length === 2, () => JSON.stringify([told, asked]));
  assert.deepEqual(told[1], ["closed", "unauthenticated", "the token is not valid", false]);
  await new Promise((resolve) => setTimeout(resolve, 2_000));
  assert.ok(calls > 4 && calls < 20, `${calls} calls`);
  good = { includes: () => true };
  await until(() => got.length === 2, () => JSON.stringify(asked));
  assert.deepEqual(told.slice(2), [["open"]]);
  assert.deepEqual(asked.map(([one, since]) => `${one} ${since}`), asked.map((_, n) => `${n + 1} ${n < 2 ? "c0" : "c2"}`));
  client.close();
  server.close();
});

test("a function that fails is reported, and asked again until it does not", async (context) => {
  const reported = context.mock.method(console, "error", () => {}).mock;
  const server = await node((request, response, body) => {
    if (body) return response.end(JSON.stringify(body.map(() => ({ offset: 7 }))));
    return line(response, { keepalive: true, cursor: "c0" }, envelope(1));
  });
  let calls = 0;
  const client = new Halley({
    nodes: [server.url], transports: ["stream"], retry: QUICK,
    token: () => {
      calls += 1;
      if (calls === 1) throw new Error("one");
      // A site answers with a page where nobody is signed in.
      if (calls === 2) return "<!DOCTYPE html>\n<title>Sign in</title>\n";
      return calls < 4 ? Promise.reject(new Error("two")) : undefined;
    },
  });
  const told = hear(client);
  const got = [];
  client.subscribe("/a", {}, ({ offset }) => got.push(offset));
  assert.equal((await client.publish("/a", 1)).offset, 7);
  await until(() => got.length === 1, () => `${calls} calls`);
  const messages = reported.calls.map(({ arguments: [error] }) => error.message);
  assert.match(messages.splice(1, 1)[0], /gave "<!DOCTYPE html>.*, which is no token/);
  assert.deepEqual(messages, ["one", "two"]);
  assert.deepEqual(told, [["closed", "unauthenticated", "the page's function gave no token", false], ["open"]]);
  assert.equal(calls, 4);
  client.close();
  server.close();
});

test("a function that takes long is told once, and goes on", async () => {
  const open = [];
  const server = await node((request, response) => {
    open.push(response);
    line(response, { keepalive: true, cursor: "c0" });
  });
  let calls = 0;
  let give;
  const client = new Halley({
    nodes: server.url, transports: "stream", retry: { ...QUICK, first: 500 },
    token: () => ((calls += 1) === 1 ? token(1) : new Promise((resolve) => { give = resolve; })),
  });
  const told = hear(client);
  client.subscribe("/a", () => {});
  await until(() => give, () => `${calls} calls`);
  await new Promise((resolve) => setTimeout(resolve, 1_000));
  assert.deepEqual(told, [["open"]], "the connection stands");
  for (const response of open) {
    line(response, { end: { reason: "token_expired", retry_ms: 1 }, cursor: "c0" });
    response.end();
  }
  await new Promise((resolve) => setTimeout(resolve, 3_500));
  assert.deepEqual(told.slice(1), [["closed", "silent", false]], "no error: nobody has refused anything");
  give(token(3_600));
  await until(() => told.length === 3, () => JSON.stringify(told));
  assert.deepEqual([told[2], calls], [["open"], 2]);
  client.close();
  server.close();
});

test("a function that never answers is asked again", async (context) => {
  const reported = context.mock.method(console, "error", () => {}).mock;
  const server = await node((request, response, body) => response.end(JSON.stringify(body.map(() => ({ offset: 7 })))));
  const own = globalThis.setTimeout;
  // Five minutes pass at once.
  context.mock.method(globalThis, "setTimeout", (run, time, ...more) => own(run, time === 300_000 ? 100 : time, ...more));
  let calls = 0;
  const client = new Halley({
    nodes: server.url, retry: QUICK,
    token: () => ((calls += 1) === 1 ? new Promise(() => {}) : token(3_600)),
  });
  assert.equal((await client.publish("/a", 1)).offset, 7);
  assert.match(reported.calls[0].arguments[0].message, /takes too long/);
  assert.equal(calls, 2);
  client.close();
  server.close();
});

test("a string stays in the address, and its refusal is final", async () => {
  const asked = [];
  const server = await node((request, response) => {
    asked.push([request.url, shown(request)]);
    refuse(response, 401, "unauthenticated");
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: QUICK, token: "a b" });
  const told = hear(client);
  client.subscribe("/a", {}, () => {});
  await until(() => told.length, () => `${asked}`);
  assert.deepEqual(told, [["closed", "unauthenticated", "no", true]]);
  await assert.rejects(client.publish("/a", 1), { code: "unauthenticated", message: "no" });
  assert.deepEqual(asked, [["/v1/stream?since=latest&token=a+b&channel=%2Fa", ""], ["/v1/publish?token=a+b", ""]]);
  client.close();
  server.close();
});

test("a missing right is final, whoever gives the token", async () => {
  const server = await node((request, response) => refuse(response, 403, "forbidden", "no right to subscribe: /a"));
  let calls = 0;
  const client = new Halley({ nodes: [server.url], transports: ["stream"], retry: QUICK, token: () => `${calls += 1}` });
  const told = hear(client);
  client.subscribe("/a", {}, () => {});
  await until(() => told.length, () => `${calls} calls`);
  assert.deepEqual([told, calls], [[["closed", "forbidden", "no right to subscribe: /a", true]], 1]);
  client.close();
  server.close();
});

test("a publish is sent again with another token once, and refused after that", async () => {
  const asked = [];
  const server = await node((request, response, body) => {
    asked.push([shown(request), body.map(({ data, key }) => [data, key])]);
    if (shown(request) === "1") return refuse(response, 401, "unauthenticated");
    // Without a right for anybody each event is refused by itself.
    const error = { code: "unauthenticated", detail: "not without a token" };
    return response.end(JSON.stringify(body.map(({ data }) => (data === "private" ? { error } : { offset: data }))));
  });
  let calls = 0;
  const client = new Halley({ nodes: [server.url], retry: QUICK, token: () => `${calls += 1}` });
  const results = await Promise.all([client.publish("/a", 1), client.publish("/a", 2)]);
  assert.deepEqual(results.map(({ offset }) => offset), [1, 2]);
  assert.deepEqual(asked.map(([one]) => one), ["1", "2"]);
  assert.deepEqual(asked[0][1], asked[1][1]);
  await assert.rejects(client.publish("/a", "private"), { code: "unauthenticated" });
  assert.deepEqual([asked.length, calls], [4, 3]);
  client.close();
  server.close();
});

/** A WebSocket whose other end is `answer(message, socket)`. */
function sockets(answer) {
  const all = [];
  return {
    all,
    Socket: class {
      constructor(url) {
        Object.assign(this, { url, readyState: 0, heard: [] });
        all.push(this);
        setTimeout(() => {
          this.readyState = 1;
          this.onopen();
        });
      }

      send(text) {
        const message = JSON.parse(text);
        this.heard.push(message);
        setTimeout(() => this.readyState === 1 && answer(message, this));
      }

      tell(...messages) {
        for (const message of messages) this.onmessage({ data: JSON.stringify(message) });
      }

      close() {
        this.readyState = 3;
      }
    },
  };
}

test("a socket is shown its tokens, and lives on with each next one", async (context) => {
  const refused = [];
  const { all, Socket } = sockets(({ id, token: given, subscribe }, socket) => {
    if (refused.includes(given)) socket.tell({ id, error: { code: "unauthenticated", detail: "the token is not valid" } });
    else if (given) socket.tell({ id, ok: {} });
    else if (subscribe) socket.tell({ id, ok: { cursor: subscribe.since === "latest" ? "c0" : subscribe.since } });
  });
  const own = globalThis.WebSocket;
  globalThis.WebSocket = Socket;
  context.after(() => { globalThis.WebSocket = own; });
  const given = [];
  const client = new Halley({
    nodes: ["http://a"], transports: ["ws"], retry: QUICK, token: () => given[given.push(token(given.length ? 3_600 : 2, given.length)) - 1],
  });
  const told = hear(client);
  const got = [];
  refused.push(token(2, 0));
  const subscriptions = ["/a", "/b"].map((name) => client.subscribe(name, {}, ({ channel, offset }) => got.push(channel + offset)));
  await until(() => subscriptions.every(({ cursor }) => cursor), () => JSON.stringify(all));
  assert.deepEqual([all.map(({ url }) => url), given.length], [["ws://a/v1/ws?", "ws://a/v1/ws?"], 2]);
  assert.equal(all[1].heard[0].token, given[1], "before anything else");

  // In band, before the end.
  const [, socket] = all;
  client.wire.due = 0;
  await until(() => given.length === 3 && socket.heard.at(-1).token === given[2], () => JSON.stringify(socket.heard));
  const [{ id: one }, { id: other }] = socket.heard.filter(({ subscribe }) => subscribe);
  socket.tell({ subscription: one, events: [envelope(1)], cursor: "c1" });
  assert.equal(all.length, 2);

  // One that the new token does not cover ends, the other goes on.
  socket.tell(
    { subscription: other, error: { code: "forbidden", detail: "no right to subscribe: /b" } },
    { subscription: other, end: { reason: "forbidden" }, cursor: "c0" },
    { subscription: one, events: [envelope(2)], cursor: "c2" });
  await until(() => subscriptions[1].closed, () => JSON.stringify(told));

  // A token that ends all the same costs nothing but a connection. In that one's first second it would be the second refusal in a row.
  await until(() => [...client.wire.links].every(({ began }) => performance.now() - began > 1_000), () => "the connection is a second old");
  socket.tell({ subscription: one, end: { reason: "token_revoked", retry_ms: 60_000 }, cursor: "c2" }, { end: { reason: "token_revoked" } });
  await until(() => all.length === 3 && all[2].heard.length === 2, () => JSON.stringify(all));
  assert.deepEqual([all[2].heard[0].token, all[2].heard[1].subscribe], [given[3], { channels: ["/a"], since: "c2" }]);
  assert.deepEqual([told, got], [[["open"], ["closed", "forbidden", "no right to subscribe: /b", true]], ["/a1", "/a2"]]);
  client.close();
});

/** A client whose sockets have `answer` at their other end. */
function socketed(context, answer) {
  const { all, Socket } = sockets(answer);
  const own = globalThis.WebSocket;
  globalThis.WebSocket = Socket;
  context.after(() => { globalThis.WebSocket = own; });
  return { all, client: new Halley({ nodes: ["http://a"], transports: ["ws"], retry: QUICK }) };
}

test("the error of one subscription is no other's", async (context) => {
  const { all, client } = socketed(context, ({ id, subscribe }, socket) => {
    if (subscribe) socket.tell({ id, ok: { cursor: "c0" } });
  });
  const gaps = [];
  client.on("gap", ({ gap }) => gaps.push(gap.channel));
  const subscriptions = ["/a", "/b"].map((name) => client.subscribe(name, () => {}));
  await until(() => subscriptions.every(({ cursor }) => cursor), () => JSON.stringify(all));
  const [{ id }] = all[0].heard;
  all[0].tell({ subscription: id, error: { code: "cursor_ahead" } }, { subscription: id, end: { reason: "cursor_ahead", retry_ms: 1_000 }, cursor: "c0" });
  await until(() => all[0].heard.length === 4, () => JSON.stringify(all));
  assert.deepEqual([gaps, all.length, all[0].heard.at(-1).subscribe], [["/a"], 1, { channels: ["/a"], since: "earliest" }]);
  client.close();
});

test("subscriptions that a socket has no place for get another one", async (context) => {
  const open = new Map();
  const { all, client } = socketed(context, ({ id, subscribe, unsubscribe }, socket) => {
    const ids = open.get(socket) || open.set(socket, new Set()).get(socket);
    if (unsubscribe) return ids.delete(unsubscribe.subscription);
    const error = { code: "too_many_channels", detail: "no more are allowed" };
    if (ids.size === 3 || subscribe.channels.length > 2) return socket.tell({ id, error });
    ids.add(id);
    return socket.tell({ id, ok: { cursor: "c0" } });
  });
  const told = hear(client);
  const subscriptions = Array.from({ length: 10 }, (_, n) => client.subscribe(`/${n}`, () => {}));
  await until(() => subscriptions.every(({ cursor }) => cursor), () => JSON.stringify(all));
  assert.deepEqual([all.map((socket) => open.get(socket).size), told], [[3, 3, 3, 1], [["open"]]]);
  // A place that is free again is taken.
  subscriptions[0].close();
  const next = client.subscribe("/next", () => {});
  await until(() => next.cursor, () => JSON.stringify(all));
  assert.equal(all.length, 4);
  // What no socket takes is refused.
  const wrong = client.subscribe(["/a", "/b", "/c"], () => {});
  await until(() => wrong.closed, () => JSON.stringify(all));
  assert.deepEqual(told.slice(2), [["closed", "too_many_channels", "no more are allowed", true]]);
  assert.ok([...subscriptions.slice(1), next].every(({ state }) => state === "open"));
  client.close();
});

test("where not every channel may be read, a better transport is tried with one that may", async () => {
  const asked = [];
  let works = false;
  const server = await node((request, response, body) => {
    const { channels: [channel], since } = query(request, body);
    if (body) return setTimeout(() => response.end("{\"cursor\":\"c1\",\"events\":[]}"), body.wait && 200);
    asked.push(channel.replace(/\d+/g, "n"));
    if (!works) return response.writeHead(502).end();
    if (channel !== "/a") return refuse(response, 403, "forbidden");
    line(response, { keepalive: true, cursor: since });
    const more = setInterval(() => line(response, { keepalive: true, cursor: "c1" }), 500);
    return response.on("close", () => clearInterval(more));
  });
  const client = new Halley({ nodes: [server.url], transports: ["stream", "poll"], retry: { ...QUICK, better: 500 }, token: () => "" });
  const places = [];
  for (const type of ["open", "moved"]) client.addEventListener(type, ({ transport }) => places.push(transport));
  client.subscribe("/a", {}, () => {});
  await until(() => places.length, () => `${asked}`);
  works = true;
  await until(() => places.length === 2, () => `${asked}`);
  assert.deepEqual(places, ["poll", "stream"]);
  client.close();
  server.close();
});

// Against real nodes.

const isThere = Boolean(process.env.HALLEY_NODES || process.env.HALLEY_BINARY);
const real = { skip: !isThere && "neither HALLEY_BINARY nor HALLEY_NODES is set", timeout: 2 * PATIENCE };
let nodes;

before(async () => { nodes = await cluster(); });
// A test that fails leaves its clients and servers open.
after(() => endWithin(60, "its last test"));
after(() => nodes && nodes.stop());

test("nodes serve the scripts that the documentation names", real, async () => {
  const page = readFileSync(new URL("../../../../docs/browser.md", import.meta.url), "utf8");
  const served = async (name) => (await fetch(`${nodes.urls[0]}/${name}`)).text();
  const source = readFileSync(SOURCE, "utf8");
  assert.equal(await served("halley/1/halley.mjs"), source);
  assert.equal(await served("halley/1/halley.js"), classic(source));
  for (const name of ["", "halley/1.1.0/", "halley/1.1.1/", "halley/1.1.2/", "halley/1.1.3/", "halley/1.1.4/", "halley/1.1.5/", "halley/1.1.6/"].flatMap((folder) => [`${folder}halley.js`, `${folder}halley.mjs`])) {
    const text = await served(name);
    const integrity = `sha384-${createHash("sha384").update(text).digest("base64")}`;
    assert.ok(page.includes(`| \`/${name}\` | \`${integrity}\` |`), `${name} is ${integrity}`);
  }
});

for (const transport of TRANSPORTS) {
  test(`${transport}: everything once and in order, whatever node dies`, real, async () => {
    const channel = unique(transport);
    const publisher = new Halley({ nodes: nodes.urls, retry: QUICK });
    const client = new Halley({ nodes: nodes.urls, transports: [transport], retry: QUICK });
    const got = [];
    const gaps = [];
    const places = [];
    for (const type of ["open", "moved"]) client.addEventListener(type, ({ node: at }) => places.push(at));
    client.addEventListener("gap", ({ gap }) => gaps.push(gap));
    client.subscribe(channel, { since: "earliest" }, ({ data }) => got.push(data.n));
    await publish(publisher, channel, 0, EVENTS / 2);
    await until(() => got.length >= EVENTS / 2, () => `${got.length} events`);
    const killed = places.at(-1);
    const underWay = publish(publisher, channel, EVENTS / 2, EVENTS * 0.8);
    await until(() => got.length > EVENTS / 2, () => `${got.length} events`);
    if (nodes.kill) nodes.kill(killed);
    await underWay;
    await publish(publisher, channel, EVENTS * 0.8, EVENTS);
    await until(() => got.length >= EVENTS, () => `${got.length} events`);
    inOrder(got, EVENTS);
    assert.deepEqual(gaps, []);
    if (nodes.kill) {
      assert.notEqual(places.at(-1), killed);
      await nodes.whole();
    }
    client.close();
  });
}

test("one cursor goes from transport to transport and from node to node", real, async () => {
  const channels = ["a", "b"].map(unique);
  const publisher = new Halley({ nodes: nodes.urls, retry: QUICK });
  const got = { [channels[0]]: [], [channels[1]]: [] };
  let since = "earliest";
  for (let round = 0; round < 12; round += 1) {
    await Promise.all(channels.map((channel) => publish(publisher, channel, round * 20, round * 20 + 20)));
    const at = nodes.urls[round % nodes.urls.length];
    const client = new Halley({ nodes: [at], transports: [TRANSPORTS[round % TRANSPORTS.length]], retry: QUICK });
    let left = 40;
    const subscription = client.subscribe(channels, { since });
    for await (const { channel, data, cursor } of subscription) {
      got[channel].push(data.n);
      since = cursor;
      if ((left -= 1) === 0) break;
    }
    client.close();
  }
  for (const channel of channels) inOrder(got[channel], 240);
});

test("a name published at once by many keeps its key's promise", real, async () => {
  const channel = unique("once");
  const client = new Halley({ nodes: nodes.urls, retry: QUICK });
  const [one, other] = await Promise.all([
    client.publish(channel, 1, { key: "same", id: "mine" }), client.publish(channel, 1, { key: "same", id: "mine" }),
  ]);
  assert.deepEqual([one.offset, other.offset, one.duplicate, other.duplicate], [1, 1, false, true]);
  await assert.rejects(client.publish(channel, 2, { key: "same" }), { code: "key_conflict" });
  await assert.rejects(client.publish("no-slash", 2), { code: "channel_invalid" });
  await client.publish(channel, undefined, { text: "héllo\n", content_type: "text/plain" });
  for await (const event of client.subscribe(channel, { since: one.cursor })) {
    assert.deepEqual([event.offset, event.data, event.content_type], [2, "héllo\n", "text/plain"]);
    break;
  }
  client.close();
});

test("texts, bytes and large numbers come back as they were published", real, async () => {
  const channel = unique("exact");
  const client = new Halley({ nodes: nodes.urls, retry: QUICK });
  const raws = ["{\"id\":12345678901234567890}", "\"h\u00e9llo\"", "{\"base64\":\"AP8=\"}"];
  await client.publish(channel, undefined, { text: raws[0], content_type: "application/json" });
  await client.publish(channel, "h\u00e9llo", { content_type: "text/plain" });
  const { cursor } = await client.publish(channel, new Uint8Array([0, 255]), { content_type: "application/octet-stream" });
  // A node may have an event a little later than its publisher has the answer.
  const whole = async (options) => {
    const history = await client.history(channel, options);
    return history.events.at(-1)?.cursor === cursor && history;
  };
  const history = await until(() => whole({ raw: true }), () => "the node has all");
  assert.deepEqual([history.events.map(({ raw }) => raw), history.gaps], [raws, []]);
  // Its cursor may be behind later events of other channels.
  const rest = await client.history(channel, { since: history.cursor });
  assert.deepEqual([rest.events, rest.gaps], [[], []]);
  const last = await until(() => whole({ since: "last:1" }), () => "the node has the last one");
  assert.deepEqual(last.events.map(({ data }) => data), [{ base64: "AP8=" }]);
  client.close();
  for (const transport of TRANSPORTS) {
    const reader = new Halley({ nodes: nodes.urls, transports: transport, retry: QUICK });
    const got = [];
    reader.subscribe(channel, { since: "earliest", raw: true }, ({ raw }) => got.push(raw));
    await until(() => got.length === raws.length, () => `${transport}: ${got}`);
    assert.deepEqual(got, raws, transport);
    reader.close();
  }
});

test("gaps are told where they are", real, async () => {
  const channel = unique("gap");
  const client = new Halley({ nodes: nodes.urls, retry: QUICK });
  await publish(client, channel, 0, 1_200);
  // A node may have the last ones a little later than their publisher has the answer.
  const hasAll = async () => (await client.history(channel, "last:1")).events[0]?.offset === 1_200;
  await until(hasAll, () => "the node has all");
  const told = [];
  client.addEventListener("gap", ({ gap }) => told.push(gap));
  for await (const { offset } of client.subscribe(channel, { since: "earliest" })) {
    told.push(offset);
    if (offset === 1_200) break;
  }
  assert.equal(told[0].reason, "trimmed");
  assert.deepEqual(told.slice(1), Array.from({ length: 1_201 - told[0].next }, (_, n) => told[0].next + n));
  client.close();
});

test("a cursor of another cluster is a gap on every transport, and what there is follows", real, async () => {
  const channel = unique("foreign");
  const publisher = new Halley({ nodes: nodes.urls, retry: QUICK });
  const { cursor } = await publisher.publish(channel, { n: 0 });
  const [cluster, positions] = cursor.split(".");
  const foreign = `${cluster.replace(/^./, (first) => (first === "1" ? "2" : "1"))}.${positions}`;
  for (const transport of TRANSPORTS) {
    const client = new Halley({ nodes: nodes.urls, transports: [transport], retry: QUICK });
    const told = [];
    client.addEventListener("gap", ({ gap }) => told.push(gap));
    for await (const { offset } of client.subscribe(channel, { since: foreign })) {
      told.push(offset);
      break;
    }
    assert.deepEqual(told, [{ channel, reason: "foreign_cursor" }, 1], transport);
    const closed = once(client, "closed");
    client.subscribe("/meta/a", {}, () => {});
    assert.equal((await closed)[0].reason, "channel_invalid", transport);
  }
});

test("subscriptions of one client do not disturb each other", real, async () => {
  const publisher = new Halley({ nodes: nodes.urls, retry: QUICK });
  for (const transport of TRANSPORTS) {
    // A node that lags would give a new reader what the last one was sent.
    const channels = ["one", "two", "three"].map((name) => unique(`${transport}/${name}`));
    const client = new Halley({ nodes: nodes.urls, transports: [transport], retry: QUICK });
    const got = channels.map(() => []);
    const subscriptions = channels.map((channel, index) =>
      client.subscribe(channel, { since: "latest" }, ({ data }) => got[index].push(data.n)));
    await until(() => subscriptions.every(({ cursor }) => cursor), () => `${transport} opens`);
    await Promise.all(channels.map((channel) => publish(publisher, channel, 0, 10)));
    await until(() => got.every((one) => one.length === 10), () => `${transport} ${got.map((one) => one.length)}`);
    subscriptions[1].close();
    await Promise.all(channels.map((channel) => publish(publisher, channel, 10, 20)));
    await until(() => got[0].length === 20 && got[2].length === 20, () => `${transport} ${got.map((one) => one.length)}`);
    inOrder(got[0], 20);
    inOrder(got[1], 10);
    inOrder(got[2], 20);
    client.close();
  }
});
