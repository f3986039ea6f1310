// Every transport behind nginx and HAProxy, with their default settings and with those of docs/proxies.md: how soon an event comes through, and whether a
// connection on which nothing is published for long still delivers.
//
// usage: node proxies.mjs [idle=SECONDS]
//   HALLEY_BINARY starts a cluster of its own; HALLEY_TEST_CLIENTS a folder with node_modules
// Prints one JSON line for each proxy and transport; ends with 1 if one failed.
import assert from "node:assert/strict";
import { get } from "node:http";
import { createRequire } from "node:module";
import { cluster, until } from "./cluster.mjs";
import { hasHaproxy, hasNginx, haproxy, nginx } from "./proxy.mjs";

const WebSocket = createRequire(`${process.env.HALLEY_TEST_CLIENTS}/`)("ws");
const EVENTS = 20;
/** nginx passes them on only where it is told to. */
const UPGRADES = `location /v1/ws {
  proxy_pass http://halley; proxy_http_version 1.1; proxy_set_header Host $http_host;
  proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade";
}`;
const idle = Number((process.argv.slice(2).find((word) => word.startsWith("idle=")) || "idle=0").slice(5));

const nodes = await cluster();
assert.ok(nodes && nodes.kill, "HALLEY_BINARY names the program of a node");

/** What has come so far and when the last of it, and whether it still comes. */
class Heard {
  text = "";

  ended = "";

  hear(text) {
    this.text += text;
    this.at = performance.now();
  }
}

class HeardByHttp extends Heard {
  constructor(url) {
    super();
    this.request = get(url, { agent: false }, (response) => {
      this.status = response.statusCode;
      response.setEncoding("utf8");
      response.on("data", (text) => this.hear(text));
      response.on("close", () => { this.ended ||= "closed"; });
      response.on("error", (error) => { this.ended ||= String(error); });
    });
    this.request.on("error", (error) => { this.ended ||= String(error); });
  }

  close() {
    this.request.destroy();
  }
}

class HeardBySocket extends Heard {
  constructor(url) {
    super();
    this.socket = new WebSocket(url.replace(/^http/, "ws"), "halley.v1.json");
    this.socket.on("message", (text) => this.hear(text));
    this.socket.on("close", () => { this.ended ||= "closed"; });
    this.socket.on("error", (error) => { this.ended ||= String(error); });
  }

  close() {
    this.socket.terminate();
  }
}

async function publish(channel) {
  const answer = await fetch(`${nodes.urls[0]}/v1/publish${channel}`, { method: "POST", body: "{}" });
  return (await answer.json()).offset;
}

const arrives = (heard, offset) => until(
  () => heard.ended || heard.text.includes(`"offset":${offset},`), () => `offset ${offset} in ${heard.text.slice(-300)}`);

/** Milliseconds from before the publish until the event is there. */
async function delay(heard, channel) {
  const began = performance.now();
  const offset = await publish(channel);
  await arrives(heard, offset);
  assert.ok(heard.text.includes(`"offset":${offset},`), heard.ended);
  return heard.at - began;
}

const median = (delays) => Number([...delays].sort((one, other) => one - other)[delays.length >> 1].toFixed(1));

async function streamed(base, name, channel) {
  const more = name === "iframe" ? "&callback=f" : "";
  const url = `${base}/v1/${name}${channel}?since=latest${more}`;
  const heard = name === "ws" ? new HeardBySocket(url) : new HeardByHttp(url);
  const began = performance.now();
  await until(() => heard.ended || heard.text.includes("cursor") || heard.text.includes("id:"), () => `${name} opens`);
  if (heard.ended) return { opens: false, why: heard.ended };
  const opened = heard.at - began;
  const first = await delay(heard, channel);
  const delays = [];
  while (delays.length < EVENTS) delays.push(await delay(heard, channel));
  let survived;
  if (idle) {
    await new Promise((resolve) => setTimeout(resolve, idle * 1000));
    await delay(heard, channel);
    survived = idle;
  }
  heard.close();
  return { opens_ms: Math.round(opened), first_ms: Math.round(first), median_ms: median(delays), survived_s: survived };
}

/** Each event is awaited by a poll that was held before it was published. */
async function polled(base, name, channel) {
  const delays = [];
  for (let since = "earliest"; delays.length <= EVENTS;) {
    const heard = new HeardByHttp(`${base}/v1/${name}${channel}?since=${since}&wait=25`);
    // Only an answer shows that a poll is held; before the first event there is nothing to be late for.
    await new Promise((resolve) => setTimeout(resolve, 30));
    delays.push(await delay(heard, channel));
    [, since] = /"cursor":"([^"]+)"/.exec(heard.text);
    heard.close();
  }
  return { first_ms: Math.round(delays[0]), median_ms: median(delays.slice(1)) };
}

let failed = 0;
const proxies = {
  "no proxy": async () => ({ url: nodes.urls[1], close() {} }),
  nginx: hasNginx && (() => nginx(nodes.nodes)),
  "nginx as documented": hasNginx && (() => nginx(nodes.nodes, "", UPGRADES)),
  haproxy: hasHaproxy && (() => haproxy(nodes.nodes)),
  "haproxy as documented": hasHaproxy && (() => haproxy(nodes.nodes, "option http-no-delay\n  option abortonclose")),
};
const transports = { poll: polled, jsonp: polled, sse: streamed, stream: streamed, multipart: streamed, iframe: streamed, ws: streamed };
async function through([proxy, start]) {
  if (!start) {
    process.stdout.write(`SKIPPED ${proxy}: not installed\n`);
    return;
  }
  const front = await start();
  const measure = async ([name, run]) => {
    let line;
    try {
      line = await run(front.url, name, `/proxies/${proxy.replaceAll(" ", "-")}/${name}`);
      line.ok = line.opens !== false || (proxy === "nginx" && name === "ws");
    } catch (error) {
      line = { ok: false, error: String(error) };
    }
    failed += line.ok ? 0 : 1;
    process.stdout.write(`${JSON.stringify({ proxy, transport: name, ...line })}\n`);
  };
  await each(Object.entries(transports), measure);
  await front.close();
}

/** One after the other, to measure; together, to wait. */
async function each(all, run) {
  if (idle) await Promise.all(all.map(run));
  else for (const one of all) await run(one);
}

await each(Object.entries(proxies), through);
await nodes.stop();
process.exit(failed ? 1 : 0);
