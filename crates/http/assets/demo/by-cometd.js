// The chat by CometD's own client, in the same rooms.
import { AckExtension, CometD } from "./cometd.js";
import { OWN, meta } from "./shared.js";

const OLDEST = -2; // stands for all that is kept
const cometd = new CometD();
cometd.registerExtension("ack", new AckExtension());
cometd.registerExtension("replay", {
  outgoing(message) {
    const { channel, subscription } = message;
    if (channel === "/meta/handshake") message.ext = { ...message.ext, replay: true };
    if (channel === "/meta/subscribe") message.ext = { ...message.ext, replay: { [subscription]: room.last } };
    return message;
  },
});
cometd.configure({
  url: `${location.origin}${meta("halley-bayeux")}`, logLevel: "error", maxBackoff: 5000,
  useWorkerScheduler: false, // it would be made of a blob, which this page's security policy does not allow
});

let room; // what is followed: its channel, whom to tell, the last offset
let subscription;
let isOpen = false;
let isFollowed = false; // a request to subscribe that gets lost is not sent again by the client

// Whoever shakes hands again, has no subscriptions any more.
cometd.addListener("/meta/handshake", ({ successful, error }) => {
  isOpen = successful;
  if (successful) listen();
  else if (room) room.on.lost(error || "no answer", false);
});
cometd.addListener("/meta/connect", ({ successful, error }) => {
  if (!room) return;
  if (successful && !isFollowed) listen();
  else if (successful) room.on.place(OWN.name, cometd.getTransport().type);
  else room.on.lost(error || "no answer", false);
});
cometd.addListener("/service/halley/gap", ({ data }) => room && data.channel === room.channel && room.on.gap(data));

function listen() {
  const { channel, on } = room;
  isFollowed = true;
  subscription = cometd.subscribe(channel, ({ data }) => {
    // The offset stands in the data, as the extension `replay` asks for.
    const { event: { replayId: offset } = {}, id, time, ...message } = data || {};
    room.last = offset || room.last;
    on.event({ id, time, offset, data: message });
  }, ({ successful, error }) => {
    if (successful || room.on !== on) return;
    isFollowed = Boolean(error);
    on.lost(error || "no answer", isFollowed);
  });
}

export function follow(channel, _history, on) {
  room = { channel, on, last: OLDEST };
  if (isOpen) listen();
  else if (cometd.isDisconnected()) cometd.handshake();
  return {
    close() {
      if (subscription) cometd.unsubscribe(subscription);
      subscription = undefined;
    },
  };
}

export const publish = (channel, message, id) => new Promise((resolve, reject) => {
  cometd.publish(channel, { ...message, id, time: Date.now() }, ({ successful, error }) => {
    if (successful) resolve();
    else reject(new Error(error || "no answer"));
  });
});
