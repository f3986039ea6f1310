// A cluster for the tests: one that is there (HALLEY_NODES, base URLs with commas), or `halley dev` of its own
// (HALLEY_BINARY, on ports from HALLEY_BASE_PORT), whose nodes may be killed. A killed node comes back after half a second.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, readdirSync } from "node:fs";
import { createInterface } from "node:readline";
import { start } from "./ending.mjs";

export const PATIENCE = 120_000;

export async function until(condition, what) {
  for (const late = Date.now() + PATIENCE; Date.now() < late;) {
    const met = await condition();
    if (met) return met;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  return assert.fail(`not within ${PATIENCE} ms: ${what()}`);
}

/** The cluster, with these variables of settings and so many edges; undefined when the environment names none. */
export async function cluster(nodes = 3, settings = {}, edges = 0) {
  const { HALLEY_NODES, HALLEY_BINARY, HALLEY_BASE_PORT = "21200" } = process.env;
  if (HALLEY_NODES) return { urls: HALLEY_NODES.split(","), stop() {} };
  if (!HALLEY_BINARY) return undefined;
  const given = ["dev", "--nodes", String(nodes), "--edges", String(edges), "--base-port", HALLEY_BASE_PORT, "--output", "json", "--restart-after-ms", "500"];
  // The names of the tests' own variables are no settings, which the program refuses.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("HALLEY_")));
  const dev = start(HALLEY_BINARY, given, { env: { ...env, ...settings }, stdio: ["ignore", "pipe", "inherit"] }, "SIGTERM");
  const ended = dev.ended.then((code) => assert.fail(`${HALLEY_BINARY} ended with ${code}`));
  ended.catch(() => {});
  const [line] = await Promise.race([once(createInterface(dev.child.stdout), "line"), ended]);
  return new Dev(dev, JSON.parse(line).nodes);
}

/** A file of a process or thread; empty if that has just ended. */
function unlessGone(path) {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

class Dev {
  constructor(dev, nodes) {
    this.dev = dev;
    this.nodes = nodes;
    this.urls = nodes.map(({ http }) => `http://${http}`);
  }

  node(url) {
    return this.nodes[this.urls.indexOf(url)];
  }

  /** The process of a node now; undefined while there is none. */
  process({ http }) {
    const tasks = `/proc/${this.dev.child.pid}/task`;
    const children = readdirSync(tasks).flatMap((task) => unlessGone(`${tasks}/${task}/children`).split(" ").filter(Boolean));
    return children.find((child) => unlessGone(`/proc/${child}/cmdline`).includes(`--listen-http=${http}\0`));
  }

  /** Kills the node at `url`. */
  kill(url) {
    const pid = this.process(this.node(url));
    assert.ok(pid, `${url} runs`);
    process.kill(Number(pid), "SIGKILL");
  }

  /** Waits until every node is ready. */
  async whole() {
    for (const { ops } of this.nodes) {
      await until(() => fetch(`http://${ops}/readyz`).then(({ ok }) => ok, () => false), () => `${ops} is ready`);
    }
  }

  /** How many readers each transport has, all nodes together. */
  connections() {
    return this.sums("halley_connections", "transport");
  }

  /** A metric of all nodes together, by its one label; under "" where it has none. */
  async sums(metric, label) {
    const pattern = new RegExp(`^${metric}(?:\\{${label}="(\\w+)"\\})? (\\d+)`, "gm");
    const sums = {};
    for (const { ops } of this.nodes) {
      const text = await (await fetch(`http://${ops}/metrics`)).text();
      for (const [, name = "", count] of text.matchAll(pattern)) {
        sums[name] = (sums[name] || 0) + Number(count);
      }
    }
    return sums;
  }

  async stop() {
    await this.dev.stop();
  }
}
