// Sessions of Bayeux request by request, each at another node of a cluster: what clients of others cannot be made to do at will.
//
// usage: node --test sessions.test.mjs
//   HALLEY_BINARY, HALLEY_BASE_PORT: a cluster of its own; HALLEY_TEST_CLIENTS: a folder with node_modules
import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { cluster, until } from "./cluster.mjs";
import { COMETD, HANDSHAKE, connect, events, now, speaking } from "./speaking.mjs";

const { WebSocket } = createRequire(`${process.env.HALLEY_TEST_CLIENTS}/`)("ws");

let nodes;
const { say, open, publish, hear, wait } = speaking(() => nodes);
before(async () => {
  nodes = await cluster();
  await nodes.whole();
});
after(() => nodes.stop());

/** Changes of sessions that all nodes have asked the log for, by kind. */
const changes = () => nodes.sums("halley_session_changes_total", "change");

test("neither handshakes nor deliveries to clients that confirm are written to the log", async () => {
  const before = await changes();
  await Promise.all(Array.from({ length: 20 }, async () => {
    for (let count = 0; count < 500; count += 1) assert.ok((await say(COMETD))[0].successful);
  }));
  const idle = await open();
  await say(connect(idle, now));
  await say({ channel: "/sessions/nobody", clientId: idle, data: 1 });
  assert.deepEqual(await changes(), before);
  const clients = await Promise.all(Array.from({ length: 30 }, () => open("/sessions/many", { ...COMETD, ext: { ack: true } })));
  const subscribed = await changes();
  assert.equal(subscribed.attach - (before.attach || 0), clients.length);
  const places = clients.map(() => ({ ack: 0 }));
  for (let count = 0; count < 10; count += 1) {
    await publish("/sessions/many", count);
    await Promise.all(clients.map(async (client, index) => {
      const answers = await say(connect(client, { ext: places[index] }));
      places[index] = answers.at(-1).ext;
      assert.deepEqual(events(answers), [count]);
    }));
  }
  assert.deepEqual(await changes(), subscribed);
});

test("who waits at two nodes is given everything once", async () => {
  for (const handshake of [{ ...COMETD, ext: { ack: true } }, COMETD]) {
    const channel = `/sessions/two/${Boolean(handshake.ext)}`;
    const client = await open(channel, handshake);
    let ext = handshake.ext && { ack: 0 };
    const [first] = await say(connect(client, { ...now, ext }));
    ext = first.ext;
    const older = say(connect(client, { ext }), 0);
    await wait(1);
    const newer = say(connect(client, { ext }), 1);
    await wait(2);
    await publish(channel, 1);
    const read = await newer;
    assert.deepEqual(events(read), [1], "the newest request has it");
    // Whoever confirms may read either answer.
    if (handshake.ext) assert.deepEqual(events(await older), [1]);
    await publish(channel, 2);
    const next = await say(connect(client, { ext: read.at(-1).ext }), 2);
    assert.deepEqual(events(next), [2], "and the next one what follows");
    if (!handshake.ext) await older.catch(() => {});
  }
});

test("who never waits gets each event once", async () => {
  const client = await open("/sessions/poller");
  const got = [];
  for (let count = 0; count < 20; count += 1) {
    await publish("/sessions/poller", count);
    got.push(...events(await say(connect(client, now))));
  }
  await until(async () => {
    got.push(...events(await say(connect(client, now))));
    return got.length >= 20;
  }, () => `20 events, not ${got}`);
  assert.deepEqual(got, Array.from({ length: 20 }, (_, count) => count));
});

test("a publish that is sent again, to another node, is one event", async () => {
  const reader = await open("/sessions/again", { ...COMETD, ext: { ack: true } });
  const faye = await open(undefined, HANDSHAKE);
  for (let node = 0; node < 3; node += 1) {
    const [{ successful }] = await say({ channel: "/sessions/again", clientId: faye, id: "a", data: "once" }, node);
    assert.ok(successful);
  }
  await publish("/sessions/again", "last");
  assert.deepEqual(events(await hear(reader, "last")), ["once", "last"]);
});

test("a session goes on over another transport, each time after its node has died", async () => {
  const channel = "/sessions/moves";
  const client = await open(channel, { ...COMETD, ext: { ack: true } });
  const text = (ext) => JSON.stringify([{ id: "1", ...connect(client, { ext }) }]);
  const by = [
    async (url, ext) => (await fetch(`${url}/bayeux`, { method: "POST", body: text(ext) })).json(),
    async (url, ext) => {
      const socket = new WebSocket(`${url.replace("http", "ws")}/bayeux`);
      await once(socket, "open");
      socket.send(text(ext));
      const [answer] = await once(socket, "message");
      socket.terminate();
      return JSON.parse(answer);
    },
    async (url, ext) => {
      const script = await (await fetch(`${url}/bayeux/connect?jsonp=call&message=${encodeURIComponent(text(ext))}`)).text();
      return JSON.parse(script.slice(script.indexOf("(") + 1, script.lastIndexOf(")")));
    },
  ];
  let [ext, got] = [{ ack: 0 }, []];
  for (let step = 0; step < 6; step += 1) {
    await publish(channel, step);
    const url = nodes.urls[step % 3];
    const answers = await by[step % by.length](url, ext);
    assert.equal(answers.at(-1).successful, true, JSON.stringify(answers));
    got = got.concat(events(answers));
    ext = answers.at(-1).ext;
    if (step < by.length) {
      nodes.kill(url);
      await nodes.whole();
    }
  }
  assert.deepEqual(got, [0, 1, 2, 3, 4, 5]);
});
