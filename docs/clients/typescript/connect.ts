// The channel settings and the error handling that the examples share.

import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import * as grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import type { ProtoGrpcType } from "./generated/transactions.js";

// 64-bit integers are strings, because JavaScript numbers cannot represent all of them.
const types = { includeDirs: ["proto"], longs: String, enums: String, defaults: true };
const proto = grpc.loadPackageDefinition(loadSync("kontiki/v1/transactions.proto", types));
export const { Log, Queue, Transactions } = (proto as unknown as ProtoGrpcType).kontiki.v1;

/** Returns the arguments of a client, for one DNS name or a list of IPv4 addresses. */
export function channel(addresses: string): [string, grpc.ChannelCredentials, grpc.ClientOptions] {
  const { KONTIKI_TLS_CA: ca, KONTIKI_USER: user, KONTIKI_PASSWORD: password } = process.env;
  let credentials = grpc.credentials.createInsecure();
  if (ca) {
    const login = new grpc.Metadata();
    const secret = Buffer.from(`${user}:${password}`).toString("base64");
    if (user) login.set("authorization", `Basic ${secret}`);
    credentials = grpc.credentials
      .createSsl(readFileSync(ca))
      .compose(grpc.credentials.createFromMetadataGenerator((_, done) => done(null, login)));
  }
  const options = {
    "grpc.service_config": readFileSync("proto/kontiki/v1/service_config_with_ids.json", "utf8"),
    "grpc.keepalive_time_ms": 10_000,
    "grpc.keepalive_timeout_ms": 5_000,
    "grpc.max_receive_message_length": -1,
  };
  return [addresses.includes(",") ? `ipv4:${addresses}` : addresses, credentials, options];
}

const { UNAVAILABLE, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, INTERNAL, CANCELLED } = grpc.status;
// The last two are how a proxy or a broken connection can end a response.
const TRANSIENT = [UNAVAILABLE, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, INTERNAL, CANCELLED];

/** Repeats a call through outages that outlast the channel's retries. A write needs an id. */
export async function retry<T>(
  call: (options: grpc.CallOptions, callback: grpc.requestCallback<T>) => void,
): Promise<T> {
  for (;;) {
    const [error, response] = await new Promise<Parameters<grpc.requestCallback<T>>>((resolve) =>
      call({ deadline: Date.now() + 10_000 }, (...outcome) => resolve(outcome)),
    );
    if (!error) return response!;
    if (!TRANSIENT.includes(error.code)) throw error;
    console.error(`retrying: ${error.message}`);
    await sleep(1_000);
  }
}
