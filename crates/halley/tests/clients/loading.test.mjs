// Where halley.js and halley.mjs can be loaded, and where they look for nodes if the page names none: in pages, bundles
// and workers of real browsers, in folders of proxies, and without any address.
//
// usage: node --test loading.test.mjs
//   HALLEY_TEST_CLIENTS   a folder with node_modules: esbuild, puppeteer-core and ws
//   HALLEY_TEST_CHROMIUM, HALLEY_TEST_FIREFOX   programs, by default Debian's
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { classic } from "./classic.mjs";
import { until } from "./cluster.mjs";
import { endWithin } from "./ending.mjs";
import { SOURCE, browse } from "./pages.mjs";

const MODULE = readFileSync(SOURCE, "utf8");
const CLASSIC = classic(MODULE);
/** The oldest browsers that docs/browser.md names. */
const OLDEST = ["chrome71", "firefox65", "safari14.1"];
const QUICK = { base: 10, max: 100 };

const clients = process.env.HALLEY_TEST_CLIENTS;
const packages = clients && createRequire(`${clients}/`);
const needs = (name) => ({ skip: !(clients && existsSync(join(clients, "node_modules", name))) && `no ${name} in HALLEY_TEST_CLIENTS` });

const CORS = { "Access-Control-Allow-Origin": "*", "Access-Control-Allow-Headers": "*" };
const problem = (status) => `{"type":"urn:halley:error:of_the_test","status":${status}}`;

/** A web server for one test, with `files` by their paths and a node below `folder`. The node's first answers are `fails`, each a
 * status and a body; a status of 0 is none. Below any other /v1 the status is `elsewhere`. `asked` has the paths below any /v1
 * with their statuses, `told` what was published. */
async function site(context, { files = {}, folder = "", elsewhere = 404, fails = [] } = {}) {
  const asked = [];
  const told = [];
  const all = { "/halley.js": CLASSIC, "/halley.mjs": MODULE, ...files };
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url, "http://x");
    const file = all[pathname];
    const say = (status, body = "<html>") => {
      asked.push(`${pathname} ${status}`);
      return status ? response.writeHead(status, CORS).end(body) : request.socket.destroy();
    };
    if (file !== undefined) {
      return response.writeHead(200, { "Content-Type": pathname.endsWith(".html") ? "text/html" : "text/javascript" }).end(file);
    }
    if (request.method === "OPTIONS") return response.writeHead(204, CORS).end();
    if (!pathname.startsWith(`${folder}/v1/`)) return say(elsewhere);
    if (fails.length) return say(...fails.shift());
    if (pathname.endsWith("/publish")) {
      let body = "";
      request.on("data", (chunk) => { body += chunk; });
      return request.on("end", () => {
        const events = JSON.parse(body);
        told.push(...events.map(({ data }) => data));
        say(200, JSON.stringify(events.map(() => ({ offset: 1 }))));
      });
    }
    if (pathname.includes("/history/")) return say(200, "{\"cursor\":\"c1\",\"events\":[]}");
    const channel = searchParams.get("channel");
    if (!channel) return say(400, problem(400));
    if (!pathname.endsWith("/stream")) return say(404);
    asked.push(`${pathname} 200`);
    response.writeHead(200, CORS);
    return response.write(`{"keepalive":true,"cursor":"c0"}\n${JSON.stringify({ channel, offset: 1, cursor: "c1", data: 1 })}\n`);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.after(() => server.close(server.closeAllConnections()));
  return { asked, told, server, files: all, url: `http://127.0.0.1:${server.address().port}` };
}

let copies = 0;

/** The class as a script from `script` would have it. */
async function from(script) {
  const { Halley } = await import(`${SOURCE}?copy=${copies += 1}`);
  Halley.script = script;
  return Halley;
}

// Without a browser.

test("without an address a client can be made, and says at its first use what it lacks", async () => {
  const lacks = { name: "TypeError", message: /write new Halley\(\{ nodes: "https:\/\/events\.example\.com" \}\)/ };
  for (const script of [undefined, "", "file:///app/halley.mjs", "null"]) {
    const client = new (await from(script))();
    assert.throws(() => client.subscribe("/a", () => {}), lacks);
    await assert.rejects(client.publish("/a", 1), lacks);
    await assert.rejects(client.history("/a"), lacks);
    client.close();
  }
});

test("the classic script can be required", (context) => {
  const folder = mkdtempSync(join(tmpdir(), "halley-loading-"));
  context.after(() => {
    rmSync(folder, { recursive: true });
    delete globalThis.Halley;
  });
  writeFileSync(join(folder, "halley.js"), CLASSIC);
  createRequire(`${folder}/`)("./halley.js");
  new globalThis.Halley().close();
});

test("below a folder that the script came from, everything finds its way", async (context) => {
  const server = await site(context, { folder: "/events" });
  for (const path of ["/events/halley.js", "/events/halley/1/halley.mjs?v=/2/3#/4/5"]) {
    const client = new (await from(server.url + path))({ transports: "stream", retry: QUICK });
    const got = [];
    client.on("open", ({ node }) => got.push(node)).subscribe("/a", ({ offset }) => got.push(offset));
    client.subscribe("/b", ({ offset }) => got.push(offset));
    await until(() => got.length === 3, () => `${server.asked}`);
    assert.deepEqual(got, [`${server.url}/events`, 1, 1]);
    client.close();
    const asks = (what) => server.asked.filter((one) => one === what).length;
    assert.deepEqual([asks("/v1/poll 404"), asks("/events/v1/poll 400")], [1, 1], "once for both subscriptions");
    server.asked.length = 0;
  }
  const Halley = await from(`${server.url}/events/halley.js`);
  assert.equal((await new Halley({ retry: QUICK }).publish("/a", "hello")).offset, 1);
  assert.deepEqual(server.told, ["hello"]);
  assert.equal((await new Halley({ retry: QUICK }).history("/a")).cursor, "c1");
});

test("a WebSocket alone finds the folder, too", needs("ws"), async (context) => {
  const { WebSocket, WebSocketServer } = packages("ws");
  const own = globalThis.WebSocket;
  globalThis.WebSocket = WebSocket;
  context.after(() => { globalThis.WebSocket = own; });
  const server = await site(context, { folder: "/events" });
  const sockets = new WebSocketServer({ noServer: true });
  server.server.on("upgrade", (request, socket, head) => {
    if (!request.url.startsWith("/events/v1/ws")) return socket.end("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n");
    return sockets.handleUpgrade(request, socket, head, (one) => one.on("message", (text) => {
      const { id, subscribe } = JSON.parse(text);
      if (subscribe) one.send(JSON.stringify({ subscription: id, events: [{ channel: "/a", offset: 1, cursor: "c1", data: 1 }], cursor: "c1" }));
    }));
  });
  const client = new (await from(`${server.url}/events/halley.js`))({ transports: "ws", retry: QUICK });
  for await (const { offset } of client.subscribe("/a")) {
    assert.equal(offset, 1);
    break;
  }
  client.close();
});

test("the folder is taken where the origin's answer cannot be read, or is a page", async (context) => {
  for (const elsewhere of [0, 200]) {
    const server = await site(context, { folder: "/events", elsewhere });
    await new (await from(`${server.url}/events/halley.js`))({ retry: QUICK }).publish("/a", 1);
    assert.deepEqual(server.asked, [`/v1/publish ${elsewhere}`, `/v1/poll ${elsewhere}`, "/events/v1/poll 400", "/events/v1/publish 200"]);
  }
});

test("an origin with nodes is kept, whatever fails, and is asked only where there is a folder", async (context) => {
  for (const [path, fails, more] of [
    ["/halley.js", [[404]], []],
    ["/halley/1/halley.js", [[404]], []],
    ["/assets/halley.js", [], []],
    ["/assets/halley.js", [[503]], ["/v1/poll 400"]],
    ["/assets/halley.js", [[503], [503]], ["/v1/poll 503"]],
    ["/assets/halley.js", [[0], [0]], ["/v1/poll 0", "/assets/v1/poll 404"]],
    ["/assets/halley.js", [[404], [404, problem(404)]], ["/v1/poll 404"]],
  ]) {
    const first = fails.slice(0, 1).map(([status]) => `/v1/publish ${status}`);
    const server = await site(context, { fails });
    await new (await from(server.url + path))({ retry: QUICK }).publish("/a", 1);
    assert.deepEqual(server.asked, [...first, ...more, "/v1/publish 200"]);
  }
});

for (const [kind, text] of [["module", MODULE], ["classic script", CLASSIC]]) {
  test(`the oldest browsers know the syntax of the ${kind}`, needs("esbuild"), async () => {
    const { transform } = packages("esbuild");
    const [old, now] = await Promise.all([OLDEST, "esnext"].map((target) => transform(text, { target })));
    assert.equal(old.code, now.code);
  });
}

// In browsers. What is loaded there reads an event and publishes its own name, so that the server sees where it connects.

const uses = (name, options) => `{
  const halley = new Halley(${JSON.stringify(options)});
  halley.subscribe("/a", () => halley.publish("/b", ${JSON.stringify(name)}).then(() => halley.close()));
}`;

/** Two servers: the pages' own, and another one to name in `nodes`. */
async function sites(context, files) {
  const [own, other] = await Promise.all([site(context, { files }), site(context)]);
  return { own, other };
}

const BROWSERS = {
  chromium: process.env.HALLEY_TEST_CHROMIUM || "/usr/bin/chromium",
  firefox: process.env.HALLEY_TEST_FIREFOX || "/usr/bin/firefox-esr",
};

const needsBrowser = (name) => (existsSync(BROWSERS[name]) ? needs("puppeteer-core") : { skip: `no ${BROWSERS[name]}` });

const running = {};
// A test that fails leaves its clients and servers open.
after(() => endWithin(60, "its last test"));
after(() => Promise.all(Object.values(running).map(async (browser) => (await browser).close())));

/** A page of the browser `name`, which runs once for all tests. */
async function newPage(name) {
  running[name] = running[name] || browse(name);
  return (await running[name]).newPage();
}

for (const name of Object.keys(BROWSERS)) {
  test(`${name}: workers of every kind load both scripts`, needsBrowser(name), async (context) => {
    const { own, other } = await sites(context, { "/page.html": "<!DOCTYPE html><title>Workers</title>" });
    const page = await newPage(name);
    await page.goto(`${own.url}/page.html`);
    for (const kind of ["Worker", "SharedWorker"]) {
      for (const [type, load] of [["classic", "importScripts(\"/halley.js\");"], ["module", "import { Halley } from \"/halley.mjs\";"]]) {
        for (const server of [own, other]) {
          const path = `/${kind}-${type}-${server === own ? "own" : "other"}.js`;
          own.files[path] = `${load}\n${uses(path, server === other ? { nodes: other.url, transports: "stream" } : undefined)}`;
          await page.evaluate((url, of, how) => { window.worker = new window[of](url, { type: how }); }, path, kind, type);
          await until(() => server.told.includes(path), () => `${path}: ${own.asked} ${other.asked}`);
        }
      }
    }
    assert.deepEqual([own.told.length, other.told.length], [4, 4]);
  });
}

/** The page's own code with the client in it. */
async function bundle(folder, source, format, code) {
  const load = source === "halley.mjs" ? "import { Halley } from \"./halley.mjs\";" : "import \"./halley.js\";";
  const { outputFiles: [{ text }], warnings } = await packages("esbuild").build({
    stdin: { contents: `${load}\n${code}`, resolveDir: folder }, bundle: true, format, write: false, logLevel: "silent",
  });
  assert.deepEqual(warnings, [], `${source} as ${format}`);
  return text;
}

test("bundles of both scripts work, and esbuild warns of nothing", needs("esbuild").skip ? needs("esbuild") : needsBrowser("chromium"), async (context) => {
  const folder = mkdtempSync(join(tmpdir(), "halley-bundles-"));
  context.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "halley.mjs"), MODULE);
  writeFileSync(join(folder, "halley.js"), CLASSIC);
  const { own, other } = await sites(context);
  const page = await newPage("chromium");
  const tags = {
    script: (path) => `<script src="${path}"></script>`,
    module: (path) => `<script type="module" src="${path}"></script>`,
    inline: (path) => `<script>${own.files[path]}</script>`,
  };
  for (const source of ["halley.mjs", "halley.js"]) {
    for (const [format, tag] of [["esm", "module"], ["iife", "script"], ["iife", "module"], ["iife", "inline"]]) {
      for (const server of [own, other]) {
        const path = `/${source}-${format}-${tag}-${server === own ? "own" : "other"}.js`;
        const options = { transports: "stream", nodes: server === other ? other.url : undefined };
        own.files[path] = await bundle(folder, source, format, uses(path, options));
        own.files["/page.html"] = `<!DOCTYPE html><meta charset="utf-8"><title>Bundle</title><body>${tags[tag](path)}`;
        await page.goto(`${own.url}/page.html`);
        await until(() => server.told.includes(path), () => `${path}: ${own.asked} ${other.asked}`);
      }
    }
  }
  assert.deepEqual([own.told.length, other.told.length], [8, 8]);
});

test("the demo's copy of CometD's client is the package, in one file", needs("cometd"), async () => {
  const copy = readFileSync(new URL("./demo/cometd.js", SOURCE), "utf8");
  const { outputFiles: [{ text }] } = await packages("esbuild").build({
    stdin: { contents: 'export { AckExtension, CometD } from "cometd";', resolveDir: clients },
    bundle: true, minify: true, format: "esm", write: false,
  });
  assert.equal(copy.slice(copy.indexOf("\n") + 1), text);
  const { version } = JSON.parse(readFileSync(join(clients, "node_modules/cometd/package.json"), "utf8"));
  assert.ok(copy.startsWith(`/*! CometD ${version} `));
});

test("tabs share what one of them finds in a folder", needsBrowser("chromium"), async (context) => {
  const files = { "/events/halley/1/halley.js": CLASSIC };
  const own = await site(context, { files, folder: "/events" });
  for (const name of ["one", "two"]) {
    own.files[`/${name}.html`] = `<!DOCTYPE html><title>${name}</title><script src="/events/halley/1/halley.js"></script><script>
      const halley = new Halley();
      halley.subscribe("/a", () => halley.publish("/b", "${name}"));
    </script>`;
    const page = await newPage("chromium");
    await page.goto(`${own.url}/${name}.html`);
    await until(() => own.told.includes(name), () => `${name}: ${own.asked}`);
    assert.equal(await page.evaluate("halley.tabs.leader === halley.tabs.id"), name === "one");
  }
});
