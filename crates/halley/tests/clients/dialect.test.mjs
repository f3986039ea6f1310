// What Bayeux 1.0 demands of a server, and what its clients expect besides: each request goes to the next of three replicas and an
// edge.
//
// usage: node --test dialect.test.mjs
//   HALLEY_BINARY, HALLEY_BASE_PORT: a cluster of its own
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { cluster, until } from "./cluster.mjs";
import { COMETD, CONFIRMS, connect, events, now, speaking } from "./speaking.mjs";

const TIMEOUT_SECONDS = 10;
const ADVICE = { reconnect: "retry", interval: 0, timeout: TIMEOUT_SECONDS * 1000 };
const UNKNOWN = "402::session_unknown";

let nodes;
/** A session that has ended before the first test. */
let ended;
const { next, say, open, publish, hear, wait } = speaking(() => nodes);
before(async () => {
  nodes = await cluster(3, {
    HALLEY_BAYEUX_TIMEOUT_SECONDS: `${TIMEOUT_SECONDS}`,
    HALLEY_BAYEUX_POLLS_PER_BROWSER: "1",
    HALLEY_RETENTION_RULES: "/short/*?events_max=2",
  }, 1);
  await nodes.whole();
  for (const _ of nodes.urls) await say(COMETD);
  ended = await open();
  await say({ channel: "/meta/disconnect", clientId: ended });
});
after(() => nodes.stop());

/** A test that begins once at each node. */
const everywhere = (name, run) => test(name, async () => {
  for (const node of nodes.urls.keys()) await run(node);
});
const subscribe = (clientId, subscription, more) => ({ channel: "/meta/subscribe", clientId, subscription, ...more });
const unsubscribe = (clientId, subscription) => ({ channel: "/meta/unsubscribe", clientId, subscription });
const errors = (answers) => answers.map(({ error = "" }) => error);

everywhere("a message comes as a list, an object, a form or the address of a script", async (node) => {
  const url = `${next(node)}/bayeux`;
  const [one, list] = [JSON.stringify(COMETD), JSON.stringify([COMETD])];
  const form = `message=${encodeURIComponent(list)}`;
  const FORM = "application/x-www-form-urlencoded";
  for (const [type, body] of [["application/json;charset=UTF-8", list], ["text/json", one], [FORM, form], [FORM, ` ${list}`]]) {
    const answer = await fetch(url, { method: "POST", headers: { "Content-Type": type }, body });
    assert.match(answer.headers.get("content-type"), /^application\/json/);
    assert.equal((await answer.json())[0].successful, true, type);
  }
  const script = await (await fetch(`${url}/handshake?jsonp=call&${form}`)).text();
  assert.equal(new Function("call", `return ${script}`)(([answer]) => answer.successful), true);
  for (const [status, request] of [[400, { method: "POST", body: "[{" }], [400, { method: "POST", body: "7" }], [405, { method: "PUT" }]]) {
    assert.equal((await fetch(url, request)).status, status);
  }
});

everywhere("a handshake names a new session, and needs a transport in common", async (node) => {
  const [[first], [second]] = [await say({ ...COMETD, id: 7 }, node), await say({ ...COMETD, id: "7" }, node)];
  assert.deepEqual([first.id, second.id, first.version, first.advice], [7, "7", "1.0", ADVICE]);
  assert.deepEqual(first.supportedConnectionTypes, ["websocket", "long-polling", "callback-polling"]);
  assert.match(first.clientId, /^[\w-]{22,}$/);
  assert.notEqual(first.clientId, second.clientId);
  const [refused] = await say({ ...COMETD, supportedConnectionTypes: ["iframe"] }, node);
  assert.deepEqual([refused.successful, refused.clientId, refused.advice.reconnect], [false, undefined, "none"]);
});

everywhere("what stands beside a handshake is not done", async (node) => {
  const channel = `/beside/${node}`;
  const clientId = await open(channel, CONFIRMS);
  const answers = await say([{ channel, clientId, data: "ignored" }, COMETD, { channel: "/meta/disconnect", clientId }], node);
  assert.deepEqual(answers.map((answer) => answer.channel), ["/meta/handshake"]);
  await publish(channel, "last");
  assert.deepEqual(events(await hear(clientId, "last")), ["last"]);
});

everywhere("each message of a list has its answer, in order, and so have its events", async (node) => {
  const channel = `/list/${node}`;
  const clientId = await open(undefined, CONFIRMS);
  const said = [subscribe(clientId, channel), { clientId }, { channel, clientId, data: 1 }, { channel, clientId, data: "ü" }, { channel, data: 3 }];
  const answers = await say(said.map((message, id) => ({ ...message, id })), node);
  assert.deepEqual(answers.map(({ id }) => id), [0, 1, 2, 3, 4]);
  assert.deepEqual(errors(answers), ["", "400::channel_missing", "", "", UNKNOWN]);
  assert.deepEqual(answers[2], { channel, id: 2, successful: true });
  assert.deepEqual(await hear(clientId, "ü"), [{ channel, data: 1 }, { channel, data: "ü" }]);
});

everywhere("a pattern stands for one segment or for more, and an event comes once", async (node) => {
  const root = `/patterns${node}`;
  const [one, both] = [await open(`${root}/*`, CONFIRMS), await open([`${root}/*`, `${root}/**`, `${root}/a`], CONFIRMS)];
  for (const rest of ["", "x", "/a/b", "/a"]) await publish(root + rest, rest);
  assert.deepEqual(events(await hear(one, "/a")), ["/a"]);
  assert.deepEqual(events(await hear(both, "/a")), ["/a/b", "/a"]);
  const wrong = ["a", "/a//b", "/meta/connect", "/a/*/b", "/meta/**"];
  const answers = await say([...wrong.map((name) => subscribe(one, name)), { channel: `${root}/*`, clientId: one, data: 1 }], node);
  assert.deepEqual(errors(answers), [
    ...wrong.map((name) => `405:${name}:${name.includes("*") ? "pattern" : "channel"}_invalid`), `405:${root}/*:channel_invalid`,
  ]);
});

everywhere("nothing more comes of what is unsubscribed", async (node) => {
  const [gone, stays] = [`/leaving/${node}/gone`, `/leaving/${node}/stays`];
  const [clientId, ext] = [await open([gone, stays], CONFIRMS), { ack: 0 }];
  await publish(gone, 1);
  assert.deepEqual(events(await hear(clientId, 1, ext)), [1]);
  const [answer] = await say(unsubscribe(clientId, [gone]), node);
  assert.deepEqual([answer.successful, answer.subscription], [true, [gone]]);
  await publish(gone, 2);
  await publish(stays, 3);
  assert.deepEqual(events(await hear(clientId, 3, ext)), [3]);
});

everywhere("channels of services are agreed to, also beside others, and nothing passes through them", async (node) => {
  const channel = `/served/${node}`;
  const clientId = await open(["/service/echo", channel], CONFIRMS);
  const answers = await say([
    subscribe(clientId, "/service/halley/gap"), { channel: "/service/echo", clientId, data: 1 }, { channel, clientId, data: 2 },
    unsubscribe(clientId, "/service/echo"),
  ], node);
  assert.deepEqual(errors(answers), ["", "", "", ""]);
  assert.deepEqual(events(await hear(clientId, 2)), [2]);
});

test("a request for events waits as long as client and node say", () => Promise.all(nodes.urls.map(async (_, node) => {
  const clientId = await open(`/waiting/${node}`, CONFIRMS);
  const [first] = await say(connect(clientId, now), node);
  assert.deepEqual([first.successful, first.advice], [true, ADVICE]);
  const began = Date.now();
  assert.deepEqual(events(await say(connect(clientId, { ext: first.ext, advice: { timeout: 600_000 } }), node)), []);
  assert.ok(Date.now() - began >= ADVICE.timeout - 100, "it was kept waiting");
})));

everywhere("a request that waits holds up no other", async (node) => {
  const channel = `/waiting/own/${node}`;
  const clientId = await open(channel, CONFIRMS);
  const waits = say(connect(clientId), node);
  await wait(1);
  assert.deepEqual(errors(await say({ channel, clientId, data: 1 }, node)), [""]);
  assert.deepEqual(events(await waits), [1]);
});

everywhere("a newer request takes the place of the one that waits, and a disconnect ends both", async (node) => {
  const clientId = await open(`/ending/${node}`, CONFIRMS);
  const older = say(connect(clientId), node);
  await wait(1);
  const newer = say(connect(clientId), node);
  assert.deepEqual((await older).map(({ successful }) => successful), [true]);
  await wait(1);
  assert.deepEqual(errors(await say({ channel: "/meta/disconnect", clientId }, node + 1)), [""]);
  const [last] = await newer;
  assert.deepEqual([last.successful, last.advice.reconnect], [true, "none"]);
  const [over] = await say(connect(clientId), node);
  assert.deepEqual([over.error, over.advice], [UNKNOWN, { ...ADVICE, reconnect: "handshake" }]);
  const [other] = await say(subscribe(clientId, "/a"), node);
  assert.deepEqual([other.error, other.advice], [UNKNOWN, undefined]);
});

test("a session that has ended publishes no more, once what it said before has had time to come", async () => {
  const publishing = { channel: "/ending/other", clientId: ended, data: 1 };
  for (const node of nodes.urls.keys()) {
    const isRefused = async () => errors(await say([publishing, publishing], node)).every((error) => error === UNKNOWN);
    await until(isRefused, () => `node ${node} refuses it`);
  }
});

everywhere("of two pages of one browser one waits", async (node) => {
  const headers = { Cookie: `BAYEUX_BROWSER=b${node}` };
  const [waits, other] = [await open(`/tabs/${node}`), await open(`/tabs/${node}`)];
  const ask = async (clientId) => {
    const body = JSON.stringify(connect(clientId));
    return (await (await fetch(`${next(node)}/bayeux`, { method: "POST", headers, body })).json()).at(-1).advice;
  };
  const waiting = ask(waits);
  await wait(1);
  assert.deepEqual(await ask(other), { ...ADVICE, interval: 2000, "multiple-clients": true });
  await publish(`/tabs/${node}`, 1);
  assert.deepEqual(await waiting, ADVICE);
});

everywhere("what is too much is refused by name", async (node) => {
  const clientId = await open();
  const names = Array.from({ length: 65 }, (_, count) => `/many/${count}`);
  const answers = await say([{ channel: "/large", clientId, data: "x".repeat(70_000) }, subscribe(clientId, names)], node);
  assert.deepEqual(errors(answers).map((error) => error.split(":").at(-1)), ["payload_too_large", "too_many_channels"]);
  const body = JSON.stringify(Array(513).fill({ channel: "/a" }));
  assert.equal((await fetch(`${next(node)}/bayeux`, { method: "POST", body })).status, 413);
});

everywhere("events that are gone are told in their place", async (node) => {
  const channel = `/short/${node}`;
  const clientId = await open(channel, CONFIRMS);
  for (const count of [1, 2, 3, 4, 5]) await publish(channel, count);
  for (const url of nodes.urls) {
    const oldest = async () => (await (await fetch(`${url}/v1/history${channel}`)).json()).events[0].data;
    await until(async () => await oldest() === 4, () => `${url} knows that three are gone`);
  }
  assert.deepEqual(await hear(clientId, 5), [
    { channel: "/service/halley/gap", data: { channel, next: 4, reason: "trimmed" } }, { channel, data: 4 }, { channel, data: 5 },
  ]);
});

everywhere("a replay begins with what is kept, behind an offset, or now", async (node) => {
  const channel = `/replays/${node}`;
  for (const count of [1, 2]) await publish(channel, count);
  const clients = [];
  for (const from of [-2, 1, -1]) {
    clients.push(await open(undefined, CONFIRMS));
    assert.deepEqual(errors(await say(subscribe(clients.at(-1), channel, { ext: { replay: { [channel]: from } } }), node)), [""]);
  }
  await publish(channel, 3);
  for (const expected of [[1, 2, 3], [2, 3], [3]]) assert.deepEqual(events(await hear(clients.shift(), 3)), expected);
});

everywhere("a client is told the time if it asks", async (node) => {
  const tc = Date.now();
  const [{ ext: { timesync } }] = await say({ ...COMETD, ext: { timesync: { tc, l: 0, o: 0 } } }, node);
  assert.ok(timesync.tc === tc && timesync.ts >= tc && timesync.ts + timesync.p <= Date.now() + 1, JSON.stringify(timesync));
  assert.equal(timesync.a, tc - timesync.ts);
});
