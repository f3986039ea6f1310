// CometD's and Faye's clients, as they come from npm, behind a balancer that gives each connection to the next of three
// replicas and an edge, while these are killed in turn. What is published through a node's own interface must come to each client.
// Then some of them say everything else that they can.
//
// usage: node bayeux.mjs [clients=3] [seconds=16] [away=3] [only=NAME] [together=1]
//   away: for so many seconds some reach no node in the end; from 600 on their sessions are over then
//   together: sessions are served in cohorts however few they are, and all but those by scripts must have stayed in one
//   HALLEY_BINARY, HALLEY_BASE_PORT: a cluster of its own; HALLEY_TEST_CLIENTS: a folder with node_modules
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect, createServer } from "node:net";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath, pathToFileURL } from "node:url";
import { cluster, until } from "./cluster.mjs";
import { start } from "./ending.mjs";
import { COMETD, isNumbered, speaking } from "./speaking.mjs";

const given = Object.fromEntries(process.argv.slice(2).map((pair) => pair.split("=")));
const { clients: count = 3, seconds = 16, away = 3, only = "", together } = given;
const clients = `${process.env.HALLEY_TEST_CLIENTS}/`;
const load = (name, file) => import(pathToFileURL(join(clients, "node_modules", name, file)));
const { adapt } = await load("cometd-nodejs-client", "cometd-nodejs-client.js");
adapt();
const comet = await load("cometd", "cometd.js");
const faye = createRequire(clients)("faye");

/** As much of a page as it takes to load scripts. */
window.document = {
  createElement: () => ({}),
  getElementsByTagName: () => [{
    removeChild() {},
    appendChild(script) {
      // Each client names its functions as if it had the page to itself.
      const name = new URL(script.src).searchParams.get("jsonp");
      const call = window[name];
      fetch(script.src, { headers: { "Sec-Fetch-Site": "same-origin" } })
        .then((answer) => (answer.ok ? answer.text() : Promise.reject(answer)))
        .then((text) => new Function(name, text)(call), () => script.onerror({ type: "error" }));
    },
  }],
};
const TRANSPORTS = {
  "websocket": comet.WebSocketTransport,
  "long-polling": comet.LongPollingTransport,
  "callback-polling": comet.CallbackPollingTransport,
};

/** The next answer with one of these texts is lost, with its connection. */
const losing = new Set();

let next = 0;

/** Each connection goes to the next node, and breaks where that one is down: its client must ask again. */
async function balancer(nodes) {
  const open = new Set();
  let isCut = false;
  const server = createServer((client) => {
    client.on("error", () => {});
    if (isCut) return void client.destroy();
    open.add(client.once("close", () => open.delete(client)));
    const [host, port] = nodes[next++ % nodes.length].http.split(":");
    const upstream = connect(Number(port), host);
    upstream.once("connect", () => {
      client.pipe(upstream);
      upstream.on("data", (bytes) => {
        const isLost = [...losing].some((text) => bytes.includes(text) && losing.delete(text));
        if (isLost) client.destroy();
        else client.write(bytes);
      });
      upstream.once("end", () => client.end());
      upstream.once("close", () => client.destroy());
      client.once("close", () => upstream.destroy());
    });
    upstream.on("error", () => client.destroy());
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  /** Whether nobody gets through from now on. */
  const cut = (is) => {
    isCut = is;
    if (is) open.forEach((client) => client.destroy());
  };
  return { url: `http://127.0.0.1:${server.address().port}/bayeux`, cut, close: () => server.close() };
}

/** One of CometD's clients; `confirms` with its extension for that. */
async function cometd(url, transport, confirms, channels, onEvent, onAnswer = () => {}) {
  const client = new comet.CometD();
  client.unregisterTransports();
  client.registerTransport(transport, new TRANSPORTS[transport]());
  if (confirms) client.registerExtension("ack", new comet.AckExtension());
  client.configure({ url, logLevel: "error", backoffIncrement: 100, maxBackoff: 1000 });
  let handshakes = 0;
  client.addListener("/meta/handshake", ({ successful }) => { handshakes += successful; });
  client.addListener("/meta/connect", ({ successful }) => successful && onAnswer());
  const [reply] = await new Promise((resolve) => client.handshake((...it) => resolve(it)));
  assert.ok(reply.successful, JSON.stringify(reply));
  for (const [index, channel] of channels.entries()) {
    const hear = index ? () => {} : ({ data, ext }) => onEvent(data, ext);
    const [reply] = await new Promise((resolve) => client.subscribe(channel, hear, (...it) => resolve(it)));
    assert.ok(reply.successful, `${channel}: ${reply.error}`);
  }
  return {
    client,
    handshakes: () => handshakes,
    close: () => new Promise((resolve) => client.disconnect(resolve)),
  };
}

/** Faye's client; `numbered` with the extension of docs/protocols/bayeux.md. */
async function faye_(url, transport, channels, onEvent, { numbered } = {}) {
  const client = new faye.Client(url, { timeout: 30, retry: 0.2 });
  if (transport === "long-polling") client.disable("websocket");
  const names = [];
  client.addExtension({
    outgoing(message, done) {
      if (numbered) message.supportedConnectionTypes?.push("halley-numbered");
      done(message);
    },
    incoming(message, done) {
      if (message.channel === "/meta/handshake" && message.successful) names.push(message.clientId);
      done(message);
    },
  });
  for (const [index, channel] of channels.entries()) await client.subscribe(channel, index ? () => {} : onEvent);
  // It shakes hands with its first subscription.
  if (channels.length) assert.equal(isNumbered(names[0]), Boolean(numbered), `the session of Faye by ${transport} is numbered`);
  return { client, handshakes: () => names.length, close: () => client.disconnect() };
}

/** CometD's clients in Java: one process for all of them. */
const java = {
  folder: join(clients, "cometd", "lib"),
  clients: [],
  start() {
    const source = fileURLToPath(new URL("./cometd/Clients.java", import.meta.url));
    // It lives too short to gain from being compiled ever better.
    const given = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", join(this.folder, "*"), source];
    const { child, ended } = start("java", given, { stdio: ["pipe", "pipe", "inherit"] });
    Object.assign(this, { process: child, ended });
    createInterface(this.process.stdout).on("line", (line) => {
      const [index, word, first, second] = line.split(" ");
      this.clients[index][word](JSON.parse(first), second === "true");
    });
  },
  async open(url, transport, confirms, channels, onEvent, onAnswer) {
    if (!this.process) this.start();
    let [handshakes, subscribed] = [0, 0];
    const index = this.clients.push({
      handshake(successful) { handshakes += successful; },
      subscribed(successful) { subscribed += successful; },
      answer(successful) { if (successful) onAnswer(); },
      event(n, repeat) { onEvent({ n }, { halley: { repeat } }); },
    }) - 1;
    this.process.stdin.write(`${[index, url, transport, confirms, ...channels].join(" ")}\n`);
    await until(() => subscribed === channels.length, () => `client ${index} in Java has its channels`);
    return { handshakes: () => handshakes, close: () => this.stop() };
  },
  async stop() {
    if (this.process.stdin.writableEnded) return;
    this.process.stdin.end();
    await this.ended;
  },
};

const fayeWith = (options) => (url, transport, _, channels, onEvent) => faye_(url, transport, channels, onEvent, options);

/** What each kind of client is promised: whether an event may come once more after its node has died. */
const KINDS = {
  "cometd, long polls, confirms": [(...more) => cometd(...more), "long-polling", true],
  "cometd, websocket, confirms": [(...more) => cometd(...more), "websocket", true],
  "cometd, scripts, confirms": [(...more) => cometd(...more), "callback-polling", true],
  "cometd, long polls": [(...more) => cometd(...more), "long-polling", false],
  "cometd, websocket": [(...more) => cometd(...more), "websocket", false],
  "faye, long polls": [fayeWith(), "long-polling", true],
  "faye, websocket": [fayeWith(), "websocket", true],
  "faye, long polls, numbered": [fayeWith({ numbered: true }), "long-polling", true],
  "faye, websocket, numbered": [fayeWith({ numbered: true }), "websocket", true],
  ...existsSync(java.folder) && {
    "java, long polls, confirms": [(...more) => java.open(...more), "long-polling", true],
    "java, websocket, confirms": [(...more) => java.open(...more), "websocket", true],
    "java, long polls": [(...more) => java.open(...more), "long-polling", false],
    "java, websocket": [(...more) => java.open(...more), "websocket", false],
  },
};
if (!existsSync(java.folder)) console.log("SKIPPED CometD's clients in Java: their packages are not installed");

const nodes = await cluster(3, together ? { HALLEY_STREAMS_TOGETHER_FROM: together } : {}, 1);
await nodes.whole();
const { say, publish: tell } = speaking(() => nodes);
for (const _ of nodes.urls) await say(COMETD);
const { url, close } = await balancer(nodes.nodes);
const channel = `/bayeux-test/${process.pid}`;
const all = [];
for (const [name, [open, transport, exactly]] of Object.entries(KINDS)) {
  for (let index = 0; index < (name.includes(only) ? count : 0); index += 1) {
    const client = { name: `${name} ${index}`, exactly, got: [], again: 0, batch: [], last: [], older: [] };
    all.push(client);
    // One by its name, the others by patterns that overlap: both clients tell every handler that matches.
    const channels = index % 2 ? [channel] : ["/bayeux-test/*", "/bayeux-test/**"];
    // By an address of its own it shares no connection with others of its process.
    const own = together ? (await balancer(nodes.nodes)).url : url;
    client.opening = open(own, transport, exactly, channels, ({ n }, ext) => {
      client.batch.push(n);
      if (!ext?.halley?.repeat || !client.got.includes(n)) return void client.got.push(n);
      client.again += 1;
      if (!client.last.includes(n)) client.older.push(n);
    }, () => {
      if (client.batch.length) client.last = client.batch.splice(0);
    });
  }
}
for (const client of all) client.connection = await client.opening;

let published = 0;
const publish = async (time) => {
  for (const end = Date.now() + time * 1000; Date.now() < end; published += 1) {
    const body = JSON.stringify({ n: published });
    const headers = { "Content-Type": "application/json", "Idempotency-Key": `${published}` };
    const stored = await until(async () => {
      const node = nodes.urls[published % nodes.urls.length];
      try { return (await fetch(`${node}/v1/publish${channel}`, { method: "POST", headers, body })).ok; } catch { return false; }
    }, () => `event ${published}`);
    assert.ok(stored);
    await new Promise((resolve) => setTimeout(resolve, 40));
  }
};
const kill = async () => {
  const began = Date.now();
  for (let killed = 0; killed < nodes.urls.length || killed < seconds / 5; killed += 1) {
    await new Promise((resolve) => setTimeout(resolve, began + 1000 + 5000 * killed - Date.now()));
    nodes.kill(nodes.urls[killed % nodes.urls.length]);
    await nodes.whole();
  }
};
if (together) {
  const regulars = all.filter(({ name }) => !name.includes("scripts")).length;
  let [members, rounds] = [0, 0];
  await until(async () => {
    await publish(0.1);
    members = (await nodes.sums("halley_sessions_together"))[""];
    rounds = members >= regulars ? rounds + 1 : 0;
    return rounds === 3;
  }, () => `${regulars} stay in cohorts, not ${members}`);
}
const writers = [];
for (const transport of ["long-polling", "websocket"]) {
  writers.push({ kind: "cometd", transport, ...await cometd(url, transport, true, []) });
  writers.push({ kind: "faye", transport, ...await faye_(url, transport, []) });
}
let kills = true;
const killing = kill().finally(() => { kills = false; });
const publishing = writers.map(publishes);
while (kills) await publish(0.2);
await killing;
await Promise.all(publishing.map(async (checks) => (await checks)()));
await publish(1);
const expected = Array.from({ length: published }, (_, n) => n);
for (const client of all) {
  const missing = () => expected.filter((n) => !client.got.includes(n));
  await until(() => !missing().length, () => `${client.name} lacks ${missing()}`);
  assert.deepEqual(client.got, expected, client.name);
  if (client.exactly) assert.equal(client.again, 0, `${client.name}: none comes twice`);
  assert.deepEqual(client.older, [], `${client.name}: only its last batch comes twice`);
  assert.equal(client.connection.handshakes(), 1, `${client.name}: handshakes`);
}
const again = all.reduce((sum, { again: more }) => sum + more, 0);
console.log(`${all.length} clients got ${published} events each; ${again} of all came once more, marked`);
await Promise.all(all.map(({ connection }) => connection.close()));
for (const transport of Object.keys(TRANSPORTS)) await cometdSaysTheRest(transport);
for (const transport of ["websocket", "long-polling"]) await fayeSaysTheRest(transport);
if (!together) await cometdChangesItsTransport();
if (!together) await someAreAway();
close();
await nodes.stop();
process.exit();

/** Publishes for as long as nodes are killed. Gives the check that nothing is stored twice, and all that was acknowledged is. */
async function publishes({ kind, transport, client, close: leave }) {
  const [channel, acknowledged] = [`/published/${kind}/${transport}`, []];
  for (let n = 0; kills; n += 1) {
    const isStored = kind === "faye"
      ? await client.publish(channel, n).then(() => true, () => false)
      : (await new Promise((told) => client.publish(channel, n, told))).successful;
    if (isStored) acknowledged.push(n);
    await new Promise((resolve) => setTimeout(resolve, 100 + 2 * seconds));
  }
  return async () => {
    const { events } = await until(async () => {
      const answer = await fetch(`${nodes.urls[0]}/v1/history${channel}?limit=1000&consistency=linearizable`);
      return answer.ok && answer.json();
    }, () => `the history of ${channel}`);
    const stored = events.map(({ data }) => data);
    assert.ok(acknowledged.length > 0, channel);
    assert.deepEqual(stored.filter((n) => acknowledged.includes(n)), acknowledged, channel);
    assert.equal(new Set(stored).size, stored.length, `${channel}: none is stored twice`);
    await leave();
  };
}

/** While its session lasts a client goes on with what came meanwhile; afterwards it shakes hands again, once. */
async function someAreAway() {
  const [channel, isOver, own] = ["/rest/away", away >= 600, await balancer(nodes.nodes)];
  const opens = [["long-polling", true], ["websocket", true], ["long-polling", false]]
    .map(([transport, confirms]) => (hear) => cometd(own.url, transport, confirms, [channel], hear));
  opens.push((hear) => faye_(own.url, "long-polling", [channel], hear));
  const all = await Promise.all(opens.map(async (open) => {
    const got = new Set();
    return { got, ...await open((data) => got.add(data)) };
  }));
  const allHear = (data) => until(() => all.every(({ got }) => got.has(data)), () => `all hear ${data}`);
  for (const data of ["first", "before"]) {
    await tell(channel, data);
    await allHear(data);
  }
  own.cut(true);
  await tell(channel, "meanwhile");
  await new Promise((resolve) => setTimeout(resolve, away * 1000));
  own.cut(false);
  if (isOver) {
    await until(() => all.every(({ handshakes }) => handshakes() > 1), () => "all shake hands again");
    // Faye's client does so by itself.
    for (const { client, got } of all.slice(0, -1)) client.subscribe(channel, ({ data }) => got.add(data));
  }
  await until(async () => {
    await tell(channel, "after");
    return all.every(({ got }) => got.has("after"));
  }, () => "all hear again");
  const found = all.map(({ got, handshakes }) => [got.has("meanwhile"), handshakes()]);
  assert.deepEqual(found, all.map(() => (isOver ? [false, 2] : [true, 1])));
  await Promise.all(all.map(({ close: leave }) => leave()));
  own.close();
}

/** An extension by which no node knows the session that a client has now, as after a long absence. */
function forgetting() {
  let forgotten;
  return (message) => {
    forgotten ??= message.clientId;
    return message.clientId === forgotten ? { ...message, clientId: "forgotten" } : message;
  };
}

/** It publishes, unsubscribes and asks for the time; when its session is gone it shakes hands again, once. */
async function cometdSaysTheRest(transport) {
  const [gone, stays, got] = [`/rest/${transport}/gone`, `/rest/${transport}/stays`, []];
  const { client, handshakes, close: leave } = await cometd(url, transport, true, [stays], (data) => got.push(data));
  const done = (ask) => new Promise(ask).then((reply) => assert.ok(reply.successful, `${transport}: ${JSON.stringify(reply)}`));
  const clocks = new comet.TimeSyncExtension();
  client.registerExtension("timesync", clocks);
  const heard = [];
  let times = 0;
  client.addListener("/meta/*", ({ ext }) => { times += Boolean(ext?.timesync?.ts); });
  client.registerExtension("heard", { incoming({ channel, data }) { if (channel === gone && data) heard.push(data); } });
  let subscription;
  await done((told) => { subscription = client.subscribe(gone, () => {}, told); });
  await done((told) => client.batch(() => [1, 2].forEach((n) => client.publish(gone, n, told))));
  await until(() => heard.length === 2, () => `${transport} hears its own, not ${heard}`);
  await done((told) => client.unsubscribe(subscription, told));
  await done((told) => client.publish(gone, 3, told));
  await done((told) => client.publish(stays, 4, told));
  await until(() => got.length, () => `${transport} hears what stays`);
  assert.deepEqual([heard, got], [[1, 2], [4]], transport);
  assert.ok(times > 0 && Math.abs(clocks.getTimeOffset()) < 60_000, transport);
  client.registerExtension("forgetting", { outgoing: forgetting() });
  await tell(stays, 5);
  await until(() => handshakes() > 1, () => `${transport} shakes hands again`);
  await done((told) => client.subscribe(stays, ({ data }) => got.push(data), told));
  await tell(stays, 6);
  await until(() => got.includes(6), () => `${transport} hears again`);
  assert.equal(handshakes(), 2, transport);
  await leave();
}

/** Its application has it take the next transport each time that its node has died: the session stays, and nothing is missed. */
async function cometdChangesItsTransport() {
  const [channel, got, order] = ["/rest/changes", [], ["long-polling", "websocket", "callback-polling", "long-polling"]];
  const at = [nodes.nodes[0]];
  const own = await balancer(at);
  const hear = (data) => got.push([data, client.getTransport().type]);
  const { client, handshakes, close: leave } = await cometd(own.url, order[0], true, [channel], hear);
  for (const transport of order.slice(1, -1)) client.registerTransport(transport, new TRANSPORTS[transport]());
  const usual = client.onTransportFailure;
  const expected = [];
  for (const [step, transport] of order.entries()) {
    client.onTransportFailure = (message, failure, handle) => {
      at[0] = nodes.nodes[step];
      usual.call(client, message, { ...failure, transport: client.findTransport(transport) }, handle);
    };
    if (step) nodes.kill(nodes.urls[step - 1]);
    await until(() => client.getTransport().type === transport, () => `it takes ${transport}`);
    await nodes.whole();
    await tell(channel, step);
    expected.push([step, transport]);
    await until(() => got.length >= expected.length, () => `it hears by ${transport}`);
  }
  assert.deepEqual([got, handshakes()], [expected, 1]);
  await leave();
  own.close();
}

/** It publishes, also again where an answer is lost; when its session is gone it shakes hands again, once. */
async function fayeSaysTheRest(transport) {
  const [channel, got] = [`/rest/faye/${transport}`, []];
  const { client, handshakes, close: leave } = await faye_(url, transport, [channel], (data) => got.push(data));
  await Promise.all([1, 2].map((n) => client.publish(channel, n)));
  await until(() => got.length === 2, () => `${transport} hears its own, not ${got}`);
  assert.deepEqual(got, [1, 2]);
  const twice = `/rest/once/${transport}`;
  losing.add(twice);
  await client.publish(twice, 1);
  await client.publish(twice, 2);
  assert.equal(losing.size, 0, "an answer was lost");
  const forget = forgetting();
  client.addExtension({ outgoing: (message, done) => done(Object.assign(message, forget(message))) });
  // It subscribes again by itself.
  await until(async () => {
    await tell(channel, handshakes());
    return got.slice(2).includes(2);
  }, () => `${transport} hears again, after ${handshakes()} handshakes`);
  assert.equal(handshakes(), 2, transport);
  // It sends these two the other way round.
  client.publish(twice, 3);
  await leave();
  const stored = await until(async () => {
    const { events } = await (await fetch(`${nodes.urls[0]}/v1/history${twice}`)).json();
    return events.at(-1)?.data === 3 && events;
  }, () => `the last of ${twice} is stored`);
  assert.deepEqual(stored.map(({ data }) => data), [1, 2, 3], transport);
}
