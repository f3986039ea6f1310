// CometD's and Faye's clients, as they come from npm, behind a balancer that gives each connection to the next node, while nodes
// are killed. What is published through a node's own interface must come to each of them.
//
// usage: node bayeux.mjs [clients=3] [seconds=12] [only=NAME] [together=1]
//   together: sessions are served in cohorts however few they are, and all by WebSocket must have been in one
//   HALLEY_BINARY, HALLEY_BASE_PORT: a cluster of its own; HALLEY_TEST_CLIENTS: a folder with node_modules
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect, createServer } from "node:net";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath, pathToFileURL } from "node:url";
import { cluster, until } from "./cluster.mjs";

const given = Object.fromEntries(process.argv.slice(2).map((pair) => pair.split("=")));
const { clients: count = 3, seconds = 12, only = "", together } = given;
const clients = `${process.env.HALLEY_TEST_CLIENTS}/`;
const load = (name, file) => import(pathToFileURL(join(clients, "node_modules", name, file)));
const { adapt } = await load("cometd-nodejs-client", "cometd-nodejs-client.js");
adapt();
const comet = await load("cometd", "cometd.js");
const faye = createRequire(clients)("faye");

/** Each connection goes to the next node that takes it. */
async function balancer(nodes) {
  let next = 0;
  const server = createServer((client) => {
    client.on("error", () => {});
    const attempt = (left) => {
      const [host, port] = nodes[next++ % nodes.length].http.split(":");
      const upstream = connect(Number(port), host);
      upstream.once("connect", () => {
        client.pipe(upstream).pipe(client);
        upstream.once("close", () => client.destroy());
        client.once("close", () => upstream.destroy());
      });
      upstream.on("error", () => (upstream.connecting && left ? attempt(left - 1) : client.destroy()));
    };
    attempt(nodes.length);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { url: `http://127.0.0.1:${server.address().port}/bayeux`, close: () => server.close() };
}

/** One of CometD's clients; `confirms` with its extension for that. */
async function cometd(url, transport, confirms, channels, onEvent) {
  const client = new comet.CometD();
  client.unregisterTransports();
  const Transport = transport === "websocket" ? comet.WebSocketTransport : comet.LongPollingTransport;
  client.registerTransport(transport, new Transport());
  if (confirms) client.registerExtension("ack", new comet.AckExtension());
  client.configure({ url, logLevel: "error", backoffIncrement: 100, maxBackoff: 1000 });
  let handshakes = 0;
  client.addListener("/meta/handshake", ({ successful }) => { handshakes += successful; });
  const [reply] = await new Promise((resolve) => client.handshake((...it) => resolve(it)));
  assert.ok(reply.successful, JSON.stringify(reply));
  for (const [index, channel] of channels.entries()) {
    const hear = index ? () => {} : ({ data, ext }) => onEvent(data, ext);
    const [reply] = await new Promise((resolve) => client.subscribe(channel, hear, (...it) => resolve(it)));
    assert.ok(reply.successful, `${channel}: ${reply.error}`);
  }
  return {
    handshakes: () => handshakes,
    close: () => new Promise((resolve) => client.disconnect(resolve)),
  };
}

async function faye_(url, transport, channels, onEvent) {
  const client = new faye.Client(url, { timeout: 30, retry: 0.2 });
  if (transport === "long-polling") client.disable("websocket");
  let handshakes = 0;
  client.addExtension({
    incoming(message, done) {
      handshakes += message.channel === "/meta/handshake" && message.successful;
      done(message);
    },
  });
  for (const [index, channel] of channels.entries()) await client.subscribe(channel, index ? () => {} : onEvent);
  return { handshakes: () => handshakes, close: () => client.disconnect() };
}

/** CometD's clients in Java: one process for all of them. */
const java = {
  folder: join(clients, "cometd", "lib"),
  clients: [],
  start() {
    const source = fileURLToPath(new URL("./cometd/Clients.java", import.meta.url));
    // It lives too short to gain from being compiled ever better.
    const given = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", join(this.folder, "*"), source];
    this.process = spawn("java", given, { stdio: ["pipe", "pipe", "inherit"] });
    createInterface(this.process.stdout).on("line", (line) => {
      const [index, word, first, second] = line.split(" ");
      this.clients[index][word](JSON.parse(first), second === "true");
    });
  },
  async open(url, transport, confirms, channels, onEvent) {
    if (!this.process) this.start();
    let [handshakes, subscribed] = [0, 0];
    const index = this.clients.push({
      handshake(successful) { handshakes += successful; },
      subscribed(successful) { subscribed += successful; },
      event(n, repeat) { onEvent({ n }, { halley: { repeat } }); },
    }) - 1;
    this.process.stdin.write(`${[index, url, transport, confirms, ...channels].join(" ")}\n`);
    await until(() => subscribed === channels.length, () => `client ${index} in Java has its channels`);
    return { handshakes: () => handshakes, close: () => this.stop() };
  },
  async stop() {
    if (this.process.stdin.writableEnded) return;
    this.process.stdin.end();
    await once(this.process, "exit");
  },
};

/** What each kind of client is promised: whether an event may come once more after its node has died. */
const KINDS = {
  "cometd, long polls, confirms": [(...more) => cometd(...more), "long-polling", true],
  "cometd, websocket, confirms": [(...more) => cometd(...more), "websocket", true],
  "cometd, long polls": [(...more) => cometd(...more), "long-polling", false],
  "cometd, websocket": [(...more) => cometd(...more), "websocket", false],
  "faye, long polls": [(url, transport, _, ...more) => faye_(url, transport, ...more), "long-polling", true],
  "faye, websocket": [(url, transport, _, ...more) => faye_(url, transport, ...more), "websocket", true],
  ...existsSync(java.folder) && {
    "java, long polls, confirms": [(...more) => java.open(...more), "long-polling", true],
    "java, websocket, confirms": [(...more) => java.open(...more), "websocket", true],
    "java, long polls": [(...more) => java.open(...more), "long-polling", false],
  },
};
if (!existsSync(java.folder)) console.log("SKIPPED CometD's clients in Java: their packages are not installed");

const nodes = await cluster(3, together ? { HALLEY_STREAMS_TOGETHER_FROM: together } : {});
await nodes.whole();
const { url, close } = await balancer(nodes.nodes);
const channel = `/bayeux-test/${process.pid}`;
const all = [];
for (const [name, [open, transport, exactly]] of Object.entries(KINDS)) {
  for (let index = 0; index < (name.includes(only) ? count : 0); index += 1) {
    const client = { name: `${name} ${index}`, exactly, got: [], again: 0 };
    all.push(client);
    // One by its name, the others by patterns that overlap: both clients tell every handler that matches.
    const channels = index % 2 ? [channel] : ["/bayeux-test/*", "/bayeux-test/**"];
    client.opening = open(url, transport, exactly, channels, ({ n }, ext) => {
      if (ext && ext.halley && ext.halley.repeat && client.got.includes(n)) client.again += 1;
      else client.got.push(n);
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
  for (let killed = 0; killed < seconds / 5 - 1; killed += 1) {
    await new Promise((resolve) => setTimeout(resolve, 5000));
    nodes.kill(nodes.urls[killed % nodes.urls.length]);
    await nodes.whole();
  }
};
if (together) {
  // These clients' long polls seldom come in one piece, as those of browsers do.
  const sockets = all.filter(({ name }) => name.includes("websocket")).length;
  let members;
  await until(async () => {
    await publish(0.1);
    members = (await nodes.sums("halley_sessions_together"))[""];
    return members >= sockets;
  }, () => `${sockets} are in cohorts, not ${members}`);
}
await Promise.all([publish(seconds), kill()]);
const expected = Array.from({ length: published }, (_, n) => n);
for (const client of all) {
  const missing = () => expected.filter((n) => !client.got.includes(n));
  await until(() => !missing().length, () => `${client.name} lacks ${missing()}`);
  assert.deepEqual(client.got, expected, client.name);
  if (client.exactly) assert.equal(client.again, 0, `${client.name}: none comes twice`);
  assert.equal(client.connection.handshakes(), 1, `${client.name}: handshakes`);
}
const again = all.reduce((sum, { again: more }) => sum + more, 0);
console.log(`${all.length} clients got ${published} events each; ${again} of all came once more, marked`);
await Promise.all(all.map(({ connection }) => connection.close()));
close();
await nodes.stop();
process.exit();
