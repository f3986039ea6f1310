// Rights of sessions of Bayeux: a token is shown once, and each later request goes to the next of three replicas and an edge.
//
// usage: node --test rights.test.mjs
//   HALLEY_BINARY, HALLEY_BASE_PORT: a cluster of its own; HALLEY_TEST_CLIENTS: a folder with node_modules
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { cluster, until } from "./cluster.mjs";
import { CONFIRMS, connect, events, now, speaking } from "./speaking.mjs";

const jwt = createRequire(`${process.env.HALLEY_TEST_CLIENTS}/`)("jsonwebtoken");
const secret = randomBytes(32);
const folder = mkdtempSync(join(tmpdir(), "halley-rights-"));
const SESSIONS = 30;

let nodes;
const { say, open, hear, wait } = speaking(() => nodes);
before(async () => {
  const keys = join(folder, "key.json");
  writeFileSync(keys, JSON.stringify({ kty: "oct", k: secret.toString("base64url") }));
  nodes = await cluster(3, { HALLEY_AUTH_KEYS: keys, HALLEY_QUOTA_SESSIONS_PER_MINUTE: `${SESSIONS}` }, 1);
  await nodes.whole();
});
after(async () => {
  await nodes.stop();
  rmSync(folder, { recursive: true });
});

/** What a message has that shows a token of `subject`, who may read and write in `channels` for so many seconds. */
function shows(subject, channels, expiresIn = 600, claims = {}) {
  const token = jwt.sign({ ...claims, halley: { subscribe: channels, publish: channels } }, secret, { subject, expiresIn });
  return { ext: { ack: true, authentication: { token } } };
}

/** The errors of subscribing to `channel` and publishing there. */
async function tries(clientId, channel, node, more) {
  const answers = await say([{ channel: "/meta/subscribe", clientId, subscription: channel, ...more }, { channel, clientId, data: "said" }], node);
  return answers.map(({ error = "" }) => error);
}
const forbidden = (channel) => Array(2).fill(`403:${channel}:forbidden`);

test("every node goes by the token of the handshake, from the next request on", async () => {
  for (const node of nodes.urls.keys()) {
    const [{ clientId }] = await say({ ...CONFIRMS, ...shows("anna", ["/anna/*"]) }, node);
    assert.deepEqual(await tries(clientId, `/anna/${node}`, node + 1), ["", ""]);
    assert.deepEqual(await tries(clientId, "/ben/1", node + 2), forbidden("/ben/1"));
    assert.deepEqual(events(await hear(clientId, "said")), ["said"]);
  }
  const errors = await tries(await open(), "/anna/1");
  assert.ok(errors.every((error) => error.startsWith("401:")), `without a token: ${errors}`);
});

test("a session whose token is revoked, by its name or its subject, ends waiting and does no more", async () => {
  const opens = (subject, jti) => open("/revoked", { ...CONFIRMS, ...shows(subject, ["/revoked"], 600, { jti }) });
  const [named, others, stays] = [await opens("carl", "one"), await opens("dora", "two"), await opens("carl", "three")];
  const waiting = [say(connect(named), 3), say(connect(others), 1)];
  await wait(2);
  const boss = jwt.sign({ halley: { manage: ["/**"] } }, secret, { expiresIn: 600 });
  for (const which of [["--id", "one"], ["--subject", "dora"]]) {
    execFileSync(process.env.HALLEY_BINARY, ["token", "revoke", ...which, "--server", nodes.nodes[0].grpc, "--token", boss], { env: {} });
  }
  for (const [{ error }] of await Promise.all(waiting)) assert.equal(error, "401::unauthenticated");
  for (const node of nodes.urls.keys()) {
    for (const clientId of [named, others]) {
      await until(async () => (await tries(clientId, "/revoked", node)).every((error) => error.startsWith("401:")), () => `node ${node} refuses`);
    }
    assert.deepEqual(await tries(stays, "/revoked", node), ["", ""]);
  }
});

test("a later token of the same subject takes its place, and one of another is refused", async () => {
  const clientId = await open(undefined, { ...CONFIRMS, ...shows("anna", ["/old"]) });
  assert.deepEqual((await tries(clientId, "/new", 0, shows("ben", ["/new"], 900))), forbidden("/new"));
  assert.deepEqual(await tries(clientId, "/new", 0, shows("anna", ["/new"], 900)).then(([error]) => error), "");
  for (const node of nodes.urls.keys()) {
    await until(async () => (await tries(clientId, "/new", node)).join("") === "", () => `node ${node} knows of the later token`);
    assert.deepEqual(await tries(clientId, "/old", node), forbidden("/old"));
  }
});

test("a session reads until its token ends, and beyond that with a later one", async () => {
  const [renews, ends] = [shows("anna", ["/a"], 15), shows("anna", ["/a"], 15)];
  const clients = [await open("/a", { ...CONFIRMS, ...renews }), await open("/a", { ...CONFIRMS, ...ends })];
  const asks = async (clientId, more) => (await say(connect(clientId, { ...now, ...more }))).at(-1);
  assert.ok((await asks(clients[0], shows("anna", ["/a"]))).successful);
  const refused = await until(async () => {
    const answer = await asks(clients[1]);
    return !answer.successful && answer;
  }, () => "its token ends");
  assert.deepEqual([refused.error, refused.advice.reconnect], ["401::unauthenticated", "handshake"]);
  for (const _ of nodes.urls) assert.ok((await asks(clients[0])).successful);
});

test("what comes just behind a disconnect is judged by the session's token, as Faye's clients send it so", async () => {
  const clientId = await open(undefined, { ...CONFIRMS, ...shows("anna", ["/last"]) });
  const answers = await say(["/meta/disconnect", "/last", "/other"].map((channel) => ({ channel, clientId, data: 1 })));
  assert.deepEqual(answers.map(({ error = "" }) => error), ["", "", "403:/other:forbidden"]);
  const showing = async (subject) => (await say({ channel: "/other", clientId, data: 1, ...shows(subject, ["/other"], 900) }))[0].error;
  assert.deepEqual([await showing("anna"), await showing("ben")], [undefined, "403:/other:forbidden"], "or by a later one");
});

test("a client begins as many sessions as its quota says, and is told when to come back", async () => {
  const answers = (await Promise.all(Array.from({ length: 2 * SESSIONS }, () => say(CONFIRMS, 0)))).flat();
  const refused = answers.filter(({ successful }) => !successful);
  assert.ok(refused.length >= SESSIONS / 2 && refused.length <= 1.5 * SESSIONS, `${refused.length} are refused`);
  for (const { error, advice } of refused) {
    assert.deepEqual([error, advice.reconnect, advice.interval > 0], ["429::rate_limited", "handshake", true]);
  }
  assert.ok((await say(CONFIRMS, 1))[0].successful, "each node counts by itself");
});
