// SPDX-License-Identifier: Apache-2.0
/** Questions to the other masters of a topic. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  askOtherStarts,
  askOtherTrials,
  type OtherMastersOptions,
} from "../../../../src/broker/pop/other_masters.ts";

type Fields = Record<string, string>;

/** `T` is on the sets own, a, b and c; `U` is on a and d. The set c has only a slave. */
function masters(answers: Record<string, Fields | Error>) {
  const asked: [address: string, fields: Fields][] = [];
  const sets: Record<string, string[]> = { T: ["own", "a", "b", "c"], U: ["a", "d"] };
  const options = {
    brokerName: "own",
    absentSets: async () => [],
    setsOf: () => undefined,
    route: async (topic: string) => {
      if (topic === "unreachable") throw new Error("no name server");
      const brokerDatas = sets[topic]?.map((name) => ({
        brokerName: name,
        brokerAddrs: new Map([[name === "c" ? 1 : 0, name]]),
      }));
      return brokerDatas && { brokerDatas };
    },
    client: {
      request: async (address: string, { fields }: { fields: Fields }) => {
        asked.push([address, fields]);
        if (answers[address] instanceof Error) throw answers[address];
        return { fields: answers[address] ?? {} };
      },
    },
  } as unknown as OtherMastersOptions;
  return { options, asked };
}

test("the other masters are asked for a group's start without creating an offset", async () => {
  const { options, asked } = masters({ a: { startTime: "0" }, b: { startTime: "-1" } });
  assert.deepEqual(await askOtherStarts(options, "T", "G"), {
    timesMs: [0],
    failure: undefined,
    unsure: ["c"],
  });
  const fields = {
    consumerGroup: "G",
    topic: "T",
    queueId: "0",
    setZeroIfNotFound: "false",
    popState: "true",
  };
  assert.deepEqual(asked, [["a", fields], ["b", fields]]);
});

test("a master or name server that fails is reported beside the answers, and an unknown topic has none", async () => {
  const failure = new Error("timeout");
  const { options } = masters({ a: failure, b: { startTime: "7" } });
  assert.deepEqual(await askOtherStarts(options, "T", "G"), { timesMs: [7], failure, unsure: ["c"] });
  assert.match(String((await askOtherStarts(options, "unreachable", "G")).failure), /no name server/);
  assert.deepEqual(await askOtherStarts(options, "unknown", "G"), {
    timesMs: [],
    failure: undefined,
    unsure: [],
  });
});

test("a set may know the group if it is down, or has an offset without a time", async () => {
  const { options } = masters({ a: { offset: "5" }, d: { offset: "-1", popOffset: "-1" } });
  const withAbsent = { ...options, absentSets: async () => ["e", "f"] };
  assert.deepEqual((await askOtherStarts(withAbsent, "U", "G")).unsure, ["a", "e", "f"]);
  const withCatalog = { ...withAbsent, setsOf: () => ["a", "d", "f"].map((set) => ({ set })) };
  assert.deepEqual((await askOtherStarts(withCatalog, "U", "G")).unsure, ["a", "f"]);
});

test("each master of a client's topics is asked once for a trial, and one that fails has none", async () => {
  for (const isTrying of [false, true]) {
    const { options, asked } = masters({ a: new Error("timeout"), b: { isTrying: String(isTrying) } });
    assert.equal(await askOtherTrials(options, ["T", "U"], "G", "client"), isTrying);
    assert.deepEqual(asked.map(([address, { receiver }]) => `${address} ${receiver}`).sort(), [
      "a client",
      "b client",
      "d client",
    ]);
  }
});
