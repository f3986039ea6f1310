// Messages of Bayeux request by request, each to the next node of a cluster.
import assert from "node:assert/strict";
import { until } from "./cluster.mjs";

/** As Faye's clients shake hands. */
export const HANDSHAKE = { channel: "/meta/handshake", version: "1.0", supportedConnectionTypes: ["long-polling"] };
/** What CometD's clients say and Faye's do not. */
export const COMETD = { ...HANDSHAKE, minimumVersion: "1.0" };
export const CONFIRMS = { ...COMETD, ext: { ack: true } };
export const now = { advice: { timeout: 0 } };

export const connect = (clientId, more) => ({ channel: "/meta/connect", connectionType: "long-polling", clientId, ...more });
export const events = (answers) => answers.filter(({ data }) => data !== undefined).map(({ data }) => data);

/** Speaks with the nodes that `cluster` gives. */
export function speaking(cluster) {
  let [asked, said] = [0, 0];
  const next = (node = asked++) => cluster().urls[node % cluster().urls.length];

  /** Says one message or several to a node, by default the next one; its answers, once it will give any. */
  async function say(messages, node) {
    const body = JSON.stringify([messages].flat().map((message) => ({ id: `${said += 1}`, ...message })));
    const url = `${next(node)}/bayeux`;
    return until(async () => {
      const answer = await fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body });
      return answer.ok && answer.json();
    }, () => body);
  }

  /** A new session that reads `subscription`, if there is one. */
  async function open(subscription, handshake = COMETD) {
    const [{ clientId }] = await say(handshake);
    if (subscription) {
      const [{ successful, error }] = await say({ channel: "/meta/subscribe", clientId, subscription });
      assert.ok(successful, error);
    }
    return clientId;
  }

  /** Publishes through a node's own interface. */
  async function publish(channel, data, more = {}) {
    const headers = { "Content-Type": "application/json", ...more };
    const answer = await fetch(`${next()}/v1/publish${channel}`, { method: "POST", headers, body: JSON.stringify(data) });
    assert.ok(answer.ok, await answer.text());
  }

  /** The deliveries to a session that confirms, up to the one with the data `last`. */
  async function hear(clientId, last, ext = { ack: 0 }) {
    const got = [];
    while (!events(got).includes(last)) {
      const answers = await say(connect(clientId, { ext }));
      const answer = answers.pop();
      assert.ok(answer.successful && Math.abs(answer.ext.ack) >= Math.abs(ext.ack), JSON.stringify(answer));
      got.push(...answers);
      ext.ack = answer.ext.ack;
    }
    return got;
  }

  /** So many requests for events wait. */
  const wait = (count) => until(async () => (await cluster().connections()).bayeux === count, () => `${count} wait`);

  return { next, say, open, publish, hear, wait };
}

/** Whether nodes order the connects of the session with this name by their ids: see `Name` in halley-session. */
export const isNumbered = (clientId) => Buffer.from(clientId, "base64url").toString("latin1", 6, 10) === "nmbr";
