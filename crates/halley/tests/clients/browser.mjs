// halley.js in real browsers, against real nodes that die.
//
// usage: node browser.mjs [chromium|firefox]… [only=<part of a case's name>]
//   HALLEY_BINARY         starts a cluster of its own; HALLEY_BASE_PORT its first port
//   HALLEY_TEST_CLIENTS   a folder with node_modules
//   HALLEY_TEST_CHROMIUM, HALLEY_TEST_FIREFOX, HALLEY_TEST_NGINX   programs, by default Debian's
//   HALLEY_TEST_SCREENSHOTS   where Chromium leaves pictures of the demos
// Prints one JSON line for each case; ends with 1 if one failed.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { connect, createServer as createTcpServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { classic } from "./classic.mjs";
import { cluster, until } from "./cluster.mjs";
import { DEMOS } from "./demos.mjs";
import { hasNginx, nginx } from "./proxy.mjs";
import { isNumbered } from "./speaking.mjs";

const SOURCE = new URL("../../../http/assets/halley.mjs", import.meta.url);
const require = createRequire(`${process.env.HALLEY_TEST_CLIENTS}/`);
const puppeteer = require("puppeteer-core");
const { Halley } = await import(SOURCE);
const PROGRAMS = {
  chromium: process.env.HALLEY_TEST_CHROMIUM || "/usr/bin/chromium",
  firefox: process.env.HALLEY_TEST_FIREFOX || "/usr/bin/firefox-esr",
};
const EVENTS = 1_000;
const QUICK = { base: 100, max: 1_000 };

const words = process.argv.slice(2);
const only = words.filter((word) => word.startsWith("only=")).map((word) => word.slice(5))[0] || "";
const browsers = words.filter((word) => !word.startsWith("only="));

const scratch = mkdtempSync(join(tmpdir(), "halley-browser-"));
const nodes = await cluster();
assert.ok(nodes && nodes.kill, "HALLEY_BINARY names the program of a node");
const publisher = new Halley({ nodes: nodes.urls, retry: QUICK });

/** The pages' own server, of another origin than the nodes. */
const pages = createServer((request, response) => {
  const files = {
    "/page.html": () => ["text/html", readFileSync(new URL("page.html", import.meta.url))],
    "/halley.js": () => ["text/javascript", classic(readFileSync(SOURCE, "utf8"))],
    "/halley.mjs": () => ["text/javascript", readFileSync(SOURCE)],
  };
  const file = files[new URL(request.url, "http://x").pathname];
  if (!file) return response.writeHead(404).end();
  const [type, body] = file();
  return response.writeHead(200, { "Content-Type": `${type}; charset=utf-8` }).end(body);
}).listen(0, "127.0.0.1");
await once(pages, "listening");
const PAGE = `http://127.0.0.1:${pages.address().port}/page.html`;

let serial = 0;
const unique = () => `/browser/${process.pid}-${Date.now()}/${serial += 1}`;

/** Publishes in pieces, one after the other. */
async function publish(channel, from, to, piece = to - from) {
  for (let at = from; at < to; at += piece) {
    await Promise.all(Array.from({ length: Math.min(piece, to - at) }, (_, n) => publisher.publish(channel, { n: at + n })));
  }
}

const stateOf = (page) => page.evaluate(() => state);
const count = (page) => page.evaluate(() => state.got.length);

async function reaches(page, events) {
  await until(async () => await count(page) >= events, () => `${events} events in the page`);
}

/** Everything once, in order, without a gap. */
function whole(state, events = EVENTS) {
  assert.deepEqual(state.got, Array.from({ length: events }, (_, n) => n));
  assert.deepEqual(state.gaps, []);
  assert.deepEqual(state.over, []);
  return { events, places: state.places, lost: state.lost };
}

/** Half of the events, then a kill of the node that serves while the other half comes. */
async function deliversAndSurvives(page, channel) {
  const began = Date.now();
  const first = publish(channel, 0, EVENTS / 2);
  await reaches(page, EVENTS / 2);
  await first;
  const quiet = Date.now();
  const { places } = await stateOf(page);
  const killed = places[places.length - 1].node;
  const second = publish(channel, EVENTS / 2, EVENTS * 0.8, EVENTS / 20);
  await until(async () => await count(page) > EVENTS / 2, () => "the first event of the second half");
  nodes.kill(killed);
  await second;
  await publish(channel, EVENTS * 0.8, EVENTS);
  await reaches(page, EVENTS);
  const state = await stateOf(page);
  assert.notEqual(state.places[state.places.length - 1].node, killed);
  const times = { first_half_ms: quiet - began, with_kill_ms: Date.now() - quiet };
  await nodes.whole();
  return { ...whole(state), killed, ...times };
}

/** A way to a node that can be cut. */
async function way(url) {
  const { hostname, port } = new URL(url);
  const sockets = new Set();
  let isCut = false;
  const server = createTcpServer((near) => {
    if (isCut) return near.destroy();
    const far = connect(Number(port), hostname);
    for (const [one, other] of [[near, far], [far, near]]) {
      sockets.add(one);
      one.pipe(other);
      one.on("error", () => {});
      one.on("close", () => {
        sockets.delete(one);
        other.destroy();
      });
    }
    return undefined;
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    cut(yes) {
      isCut = yes;
      if (yes) sockets.forEach((socket) => socket.destroy());
    },
    close() {
      this.cut(true);
      server.close();
    },
  };
}

const CASES = {};

for (const transport of ["ws", "stream", "sse", "xhr", "poll", "jsonp"]) {
  CASES[`halley.js by ${transport}`] = async ({ open }) => {
    const channel = unique();
    const page = await open();
    await page.evaluate((given) => listen(given), {
      channel, options: { nodes: nodes.urls, transports: [transport], retry: QUICK },
    });
    const measured = await deliversAndSurvives(page, channel);
    assert.ok(measured.places.every((place) => place.transport === transport));
    return measured;
  };
}

for (const means of ["eventsource", "iframe", "multipart"]) {
  CASES[`${means} by itself`] = async ({ open }) => {
    const channel = unique();
    const page = await open();
    await page.evaluate((one, given) => listenByItself(one, given), means, { channel, nodes: nodes.urls });
    return deliversAndSurvives(page, channel);
  };
}

CASES["offline and back"] = async ({ open, browser, isChromium }) => {
  const channel = unique();
  const ways = await Promise.all(nodes.urls.map(way));
  const page = await open();
  await page.evaluate((given) => listen(given), { channel, options: { nodes: ways.map(({ url }) => url), retry: QUICK } });
  await publish(channel, 0, 300);
  await reaches(page, 300);
  let told = "setOfflineMode";
  try {
    await page.setOfflineMode(true);
  } catch {
    told = "ways cut";
  }
  // Browsers leave open WebSockets alone when they are told to be offline.
  ways.forEach((one) => one.cut(true));
  await publish(channel, 300, 600);
  await until(async () => (await stateOf(page)).lost.length > 0, () => "the page notices");
  const away = await count(page);
  ways.forEach((one) => one.cut(false));
  if (told === "setOfflineMode") await page.setOfflineMode(false);
  const back = Date.now();
  await publish(channel, 600, EVENTS);
  await reaches(page, EVENTS);
  const state = await stateOf(page);
  ways.forEach((one) => one.close());
  assert.equal(away, 300);
  return { ...whole(state), told, back_ms: Date.now() - back };
};

CASES["a slept tab"] = async ({ open, isChromium }) => {
  if (!isChromium) return { skipped: "only Chromium freezes a page on request" };
  const channel = unique();
  const page = await open();
  await page.evaluate((given) => listen(given), {
    channel, options: { nodes: nodes.urls, retry: { ...QUICK, silence: 3_000 }, shared: false },
  });
  await publish(channel, 0, 300);
  await reaches(page, 300);
  const devtools = await page.createCDPSession();
  await devtools.send("Page.setWebLifecycleState", { state: "frozen" });
  await publish(channel, 300, 700);
  await new Promise((resolve) => setTimeout(resolve, 8_000));
  await devtools.send("Page.setWebLifecycleState", { state: "active" });
  const awake = Date.now();
  await reaches(page, 700);
  await publish(channel, 700, EVENTS);
  await reaches(page, EVENTS);
  return { ...whole(await stateOf(page)), awake_ms: Date.now() - awake };
};

/** The sum of all readers, once it stays what it is. */
async function readers() {
  let last;
  for (;;) {
    const now = Object.entries(await nodes.connections()).filter(([, sum]) => sum > 0).sort();
    if (String(now) === last) return Object.fromEntries(now);
    last = String(now);
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

CASES["two tabs share one connection"] = async ({ open }) => {
  const channels = [unique(), unique()];
  const before = await readers();
  const tabs = [];
  for (const channel of channels) {
    const page = await open();
    tabs.push(page);
    await page.evaluate((given) => listen(given), { channel, options: { nodes: nodes.urls, retry: QUICK } });
    await publish(channel, 0, 300);
    await reaches(page, 300);
  }
  const shared = await readers();
  assert.deepEqual([before, shared], [{}, { ws: 1 }]);
  // The one that connects is closed: the other goes on.
  const second = publish(channels[1], 300, EVENTS, 20);
  await tabs[0].close();
  const closed = Date.now();
  await second;
  await reaches(tabs[1], EVENTS);
  const handover = Date.now() - closed;
  assert.deepEqual(await readers(), { ws: 1 });
  // And a third one finds it.
  const third = await open();
  await third.evaluate((given) => listen(given), { channel: channels[0], options: { nodes: nodes.urls, retry: QUICK } });
  await reaches(third, 300);
  assert.deepEqual(await readers(), { ws: 1 });
  const measured = whole(await stateOf(tabs[1]));
  whole(await stateOf(third), 300);
  return { ...measured, shared, handover_ms: handover };
};

CASES["the tab that connects falls asleep"] = async ({ open, isChromium }) => {
  if (!isChromium) return { skipped: "only Chromium freezes a page on request" };
  const channels = [unique(), unique()];
  const tabs = [];
  for (const channel of channels) {
    const page = await open();
    tabs.push(page);
    await page.evaluate((given) => listen(given), { channel, options: { nodes: nodes.urls, retry: { ...QUICK, silence: 18_000 } } });
    await publish(channel, 0, 300);
    await reaches(page, 300);
  }
  const devtools = await tabs[0].createCDPSession();
  await devtools.send("Page.setWebLifecycleState", { state: "frozen" });
  const asleep = Date.now();
  await Promise.all(channels.map((channel) => publish(channel, 300, EVENTS)));
  await reaches(tabs[1], EVENTS);
  const taken = Date.now() - asleep;
  await devtools.send("Page.setWebLifecycleState", { state: "active" });
  await reaches(tabs[0], EVENTS);
  const measured = whole(await stateOf(tabs[1]));
  whole(await stateOf(tabs[0]));
  await until(async () => JSON.stringify(await readers()) === "{\"ws\":1}", () => "one connection again");
  return { ...measured, taken_over_ms: taken };
};

CASES["a page rests in the back/forward cache"] = async ({ open, isChromium }) => {
  if (!isChromium) return { skipped: "Firefox keeps no page that has a connection when it is left" };
  const channel = unique();
  const [page, other] = [await open(), await open()];
  for (const tab of [page, other]) {
    await tab.evaluate((given) => listen(given), { channel, options: { nodes: nodes.urls, retry: QUICK } });
  }
  await publish(channel, 0, 300);
  await Promise.all([reaches(page, 300), reaches(other, 300)]);
  const left = Date.now();
  await page.goto(`${PAGE}?next`);
  await publish(channel, 300, 700);
  await reaches(other, 700);
  const handover = Date.now() - left;
  // A page that is loaded again has heard nothing.
  await page.goBack();
  assert.ok(await count(page) >= 300, "the page itself is back");
  await publish(channel, 700, EVENTS);
  await Promise.all([reaches(page, EVENTS), reaches(other, EVENTS)]);
  whole(await stateOf(other));
  return { ...whole(await stateOf(page)), handover_ms: handover };
};

CASES["a sandboxed frame goes on alone"] = async ({ open }) => {
  const channel = unique();
  const page = await open();
  const heard = page.evaluate((script, url, name) => new Promise((resolve) => {
    addEventListener("message", ({ data }) => resolve(data));
    const frame = document.createElement("iframe");
    frame.sandbox = "allow-scripts";
    frame.srcdoc = `<script src="${script}"></script><script>
      new Halley({ nodes: "${url}", storage: "localStorage" })
        .subscribe("${name}", { since: "earliest" }, ({ data }) => parent.postMessage(data.n, "*"));
    </script>`;
    document.body.append(frame);
  }), new URL("halley.js", PAGE).href, nodes.urls[0], channel);
  await publish(channel, 0, 1);
  assert.equal(await heard, 0);
  return {};
};

CASES["many subscriptions by HTTP/1.1 leave room to publish"] = async ({ open }) => {
  const channels = Array.from({ length: 8 }, unique);
  const page = await open();
  const got = await page.evaluate(async (names, url) => {
    const halley = new Halley({ nodes: [url], transports: ["stream", "poll"], shared: false });
    const heard = [];
    const subscriptions = names.map((name) => halley.subscribe(name, {}, ({ channel }) => heard.push(channel)));
    const holds = async (condition) => {
      while (!condition()) await new Promise((resolve) => setTimeout(resolve, 20));
    };
    await holds(() => subscriptions.every(({ cursor }) => cursor));
    await Promise.all(names.map((name) => halley.publish(name, 1)));
    await holds(() => heard.length >= names.length);
    halley.close();
    return heard.sort();
  }, channels, nodes.urls[0]);
  assert.deepEqual(got, channels.sort());
  return { subscriptions: channels.length };
};

CASES["a reload goes on where it stopped"] = async ({ open }) => {
  const channel = unique();
  const page = await open();
  const given = { channel, reload: true, options: { nodes: nodes.urls, retry: QUICK } };
  await page.evaluate((one) => listen(one), given);
  await publish(channel, 0, 400);
  await reaches(page, 400);
  const { got } = await stateOf(page);
  await page.goto("about:blank");
  await publish(channel, 400, EVENTS);
  await page.goto(PAGE);
  await page.evaluate((one) => listen(one), given);
  await reaches(page, EVENTS - 400);
  const state = await stateOf(page);
  state.got.unshift(...got);
  return whole(state);
};

for (const [name, more, expected] of [
  ["behind nginx with its defaults", "", "stream"],
  ["behind nginx that buffers whatever it is told", "proxy_ignore_headers X-Accel-Buffering;", "poll"],
]) {
  CASES[name] = async ({ open }) => {
    if (!hasNginx) return { skipped: "nginx is not installed" };
    const proxy = await nginx(nodes.nodes, more);
    try {
      const channel = unique();
      const page = await open();
      const began = Date.now();
      await publish(channel, 0, 1);
      await page.evaluate((given) => listen(given), { channel, options: { nodes: [proxy.url] } });
      await reaches(page, 1);
      const first = Date.now() - began;
      await publish(channel, 1, EVENTS);
      await reaches(page, EVENTS);
      const fits = ({ places }) => places[places.length - 1].transport === expected;
      await until(async () => fits(await stateOf(page)), () => expected);
      const measured = whole(await stateOf(page));
      return { ...measured, first_ms: first };
    } finally {
      await proxy.close();
    }
  };
}

CASES["Faye's client without WebSockets"] = async ({ open }) => {
  const page = await open();
  await page.addScriptTag({ path: join(process.env.HALLEY_TEST_CLIENTS, "node_modules/faye/client/faye-browser-min.js") });
  const manual = readFileSync(new URL("../../../../docs/protocols/bayeux.md", import.meta.url), "utf8");
  const [, numbering] = /```js\n([^`]*halley-numbered[^`]*)```/.exec(manual);
  for (const lines of ["", numbering]) {
    const { heard, clientId } = await page.evaluate(async (node, name, more) => {
      const client = new Faye.Client(`${node}/bayeux`, { retry: 0.5 });
      client.disable("websocket");
      new Function("client", more)(client);
      const seen = { heard: [] };
      client.addExtension({
        incoming(message, done) {
          seen.clientId ||= message.clientId;
          done(message);
        },
      });
      await client.subscribe(name, (data) => seen.heard.push(data.length));
      // More than an address takes.
      await client.publish(name, "x".repeat(50_000));
      while (seen.heard.length === 0) await new Promise((resolve) => setTimeout(resolve, 20));
      await client.disconnect();
      return seen;
    }, nodes.urls[0], unique(), lines);
    assert.deepEqual([heard, isNumbered(clientId)], [[50_000], lines === numbering]);
  }
  return {};
};

for (const [name, run] of Object.entries(DEMOS)) CASES[`demo: ${name}`] = (means) => run({ ...means, nodes });

async function launch(name) {
  const profile = mkdtempSync(join(scratch, `${name}-`));
  const isChromium = name === "chromium";
  const chromium = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync"];
  const browser = await puppeteer.launch({
    browser: isChromium ? "chrome" : "firefox", executablePath: PROGRAMS[name], headless: true, userDataDir: profile,
    args: isChromium ? chromium : [],
  });
  return { browser, isChromium };
}

let failed = 0;
for (const name of browsers.length ? browsers : Object.keys(PROGRAMS)) {
  const { browser, isChromium } = await launch(name);
  for (const [title, run] of Object.entries(CASES).filter(([one]) => one.includes(only))) {
    const context = await browser.createBrowserContext();
    const faults = [];
    const open = async (url = PAGE) => {
      const page = await context.newPage();
      // Firefox calls a node that is gone a fault of the page.
      const isGone = /Cross-Origin Request Blocked|establish a connection|was interrupted while/;
      page.on("pageerror", (error) => isGone.test(error) || faults.push(String(error)));
      await page.goto(url);
      return page;
    };
    const began = Date.now();
    let line;
    try {
      const measured = await run({ open, browser, isChromium });
      assert.deepEqual(faults, []);
      line = { ok: true, ...measured };
    } catch (error) {
      failed += 1;
      const states = await Promise.all((await context.pages()).map((page) => stateOf(page).then(
        ({ got, ...more } = {}) => (got ? { events: got.length, wrong: got.findIndex((n, index) => n !== index), ...more }
          : page.evaluate(() => document.body.innerText)), String)));
      line = { ok: false, error: String(error.stack || error), faults, states };
    }
    process.stdout.write(`${JSON.stringify({ browser: name, case: title, ms: Date.now() - began, ...line })}\n`);
    await context.close();
    await nodes.whole();
  }
  await browser.close();
}
await nodes.stop();
rmSync(scratch, { recursive: true, force: true });
process.exit(failed ? 1 : 0);
