// Moves each message of a queue to another one, in upper case. A unit of work sends the output
// and acknowledges the input together, so no crash or retry loses or repeats an output.
//
// Usage: node build/unit.js ADDRESSES INPUT OUTPUT

import { randomUUID } from "node:crypto";
import { type ServiceError, status } from "@grpc/grpc-js";
import { channel, Queue, retry, Transactions } from "./connect.js";
import type { ReceiveResponse } from "./generated/kontiki/v1/ReceiveResponse.js";

const [addresses, input, output] = process.argv.slice(2);
const queues = new Queue(...channel(addresses));
const transactions = new Transactions(...channel(addresses));

for (;;) {
  // A retry with the same attempt id returns the message of a lost response.
  const request = { receive: { queue: input, waitMs: 5_000 }, attemptId: randomUUID() };
  const received = await retry<ReceiveResponse>((...call) =>
    queues.receiveAttempt(request, ...call),
  );
  for (const { body, receipt } of received.messages) {
    const result = Buffer.from(body.toString().toUpperCase());
    const writes = [
      { send: { queue: output, messages: [{ body: result }] } },
      // A lease can be settled only once, so the receipt is the unit's id.
      { settle: { queue: input, settlements: [{ receipt, acknowledge: {} }] } },
    ];
    try {
      await retry((...call) => transactions.commit({ unit: { writes } }, ...call));
    } catch (error) {
      // The lease has ended: an earlier attempt has committed, or the message is delivered again.
      if ((error as ServiceError).code !== status.FAILED_PRECONDITION) throw error;
      console.error(`not committed: ${error}`);
    }
  }
}
