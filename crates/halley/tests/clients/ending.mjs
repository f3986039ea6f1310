// A script ends, also when it fails or waits in vain, and the programs that it started end with it: whoever reads its output
// waits for them too.
//   HALLEY_TEST_DEADLINE_SECONDS   how long it may run; without it, as long as it likes
import { spawn } from "node:child_process";

const running = new Set();
process.once("exit", () => running.forEach((kill) => kill()));

/** Starts a program. `ended` gives its code or signal, however late it is asked; `stop` sends `signal` and waits. */
export function start(program, args, options, signal = "SIGKILL") {
  const child = spawn(program, args, options);
  const kill = () => child.kill(signal);
  running.add(kill);
  const ended = new Promise((resolve) => child.once("exit", (code, by) => resolve(code ?? by)));
  ended.then(() => running.delete(kill));
  const stop = () => {
    kill();
    return ended;
  };
  return { child, ended, stop };
}

/** Fails the script if it still runs after so many seconds. */
export function endWithin(seconds, since) {
  setTimeout(() => {
    const open = [...new Set(process.getActiveResourcesInfo())].join(", ");
    process.stderr.write(`${process.argv[1]} has not ended ${seconds} s after ${since}; still open: ${open}\n`);
    process.exit(1);
  }, seconds * 1_000).unref();
}

const deadline = Number(process.env.HALLEY_TEST_DEADLINE_SECONDS);
if (deadline) endWithin(deadline, "its start");
