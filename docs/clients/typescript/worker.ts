// Runs the jobs of a queue, however long they take. A job can run again after a crash.
//
// Usage: node build/worker.js ADDRESSES QUEUE

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { channel, Queue, retry } from "./connect.js";
import type { ReceiveResponse } from "./generated/kontiki/v1/ReceiveResponse.js";

const LEASE_MS = 15_000;
const RENEWAL_MS = 3_000;

/** Takes a second for each dot in the job, and prints it. */
async function work(job: string): Promise<void> {
  if (job === "fail") throw new Error("the job asked to fail");
  await sleep(1_000 * (job.split(".").length - 1));
  console.log(job);
}

const [addresses, queue] = process.argv.slice(2);
const queues = new Queue(...channel(addresses));

for (;;) {
  // A retry with the same attempt id returns the message of a lost response.
  const request = { receive: { queue, leaseMs: LEASE_MS, waitMs: 5_000 }, attemptId: randomUUID() };
  const received = await retry<ReceiveResponse>((...call) =>
    queues.receiveAttempt(request, ...call),
  );
  for (const message of received.messages) {
    const lease = { queue, receipts: [message.receipt] };
    const renewal = setInterval(() => {
      const options = { deadline: Date.now() + RENEWAL_MS };
      queues.extend({ ...lease, leaseMs: LEASE_MS }, options, (error, response) => {
        const failure = error ?? response?.results[0].error;
        if (failure) console.error(`lease not extended: ${failure.message}`);
      });
    }, RENEWAL_MS);
    const [outcome] = await Promise.allSettled([work(message.body.toString())]);
    clearInterval(renewal);
    // The results need no check: a message that is not settled is delivered again.
    if (outcome.status === "fulfilled") {
      await retry((...call) => queues.acknowledge({ ...lease, evenIfEnded: true }, ...call));
    } else {
      console.error(`job failed: ${outcome.reason}`);
      await retry((...call) => queues.release({ ...lease, failed: true }, ...call));
    }
  }
}
