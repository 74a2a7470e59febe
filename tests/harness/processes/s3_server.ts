// SPDX-License-Identifier: Apache-2.0
/** SeaweedFS as a real S3 server, on one address only. It needs `weed` on the PATH. */
import { spawnSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { AwsClient } from "aws4fetch";
import type { Credentials, S3Access } from "../../../src/base/objects/s3_access.ts";
import { temporaryDirectory } from "../store.ts";
import { eventually } from "../until.ts";
import { Child, PATIENCE_MS } from "./child.ts";
import { freePort } from "./ports.ts";

export const hasS3Server = spawnSync("weed", ["version"]).status === 0;

const PARTS = ["s3", "master", "volume", "filer"];
export const BUCKET = "rmq-test";

export interface S3Server {
  readonly port: number;
  readonly access: S3Access & { credentials: Credentials };
  stop(): Promise<void>;
}

/** Resolves when `BUCKET` exists and takes objects. @param ip another one only in a test's own network */
export async function startS3Server(ip = "127.0.0.1"): Promise<S3Server> {
  const directory = temporaryDirectory();
  const port = await freePort([0, 1, 2, 3, 4, 5, 6, 7]);
  const [accessKey, secretKey] = ["test-access", "test-secret"];
  const identities = [{
    name: "test",
    credentials: [{ accessKey, secretKey }],
    actions: ["Admin", "Read", "Write", "List"],
  }];
  const config = join(directory.path, "s3.json");
  writeFileSync(config, JSON.stringify({ identities }));
  const ports = PARTS.flatMap((part, index) => [
    `-${part}.port=${port + index * 2}`,
    `-${part}.port.grpc=${port + index * 2 + 1}`,
  ]);
  const child = new Child("weed", [
    ...[
      "-logtostderr",
      "server",
      `-dir=${directory.path}`,
      `-ip=${ip}`,
      `-ip.bind=${ip}`,
      "-master.telemetry=false",
      ...ports,
    ],
    ...["-s3", `-s3.config=${config}`, "-s3.port.iceberg=0", "-s3.iam=false", "-master.peers=none"],
    ...["-master.volumeSizeLimitMB=64", "-volume.max=30", "-volume.minFreeSpace=10MiB"],
    ...["filer", "s3"].map((part) => `-${part}.localSocket=${join(directory.path, `${part}.sock`)}`),
  ], { name: "weed", cwd: directory.path });
  const stop = async () => {
    await child.kill();
    directory.remove();
    // No option moves these.
    PARTS.forEach((part, index) =>
      rmSync(`/tmp/seaweedfs-${part}-grpc-${port + index * 2 + 1}.sock`, { force: true })
    );
  };
  const access = {
    endpoint: `http://${ip}:${port}`,
    region: "us-east-1",
    credentials: { accessKey, secretKey },
    isPathStyle: true,
    timeoutMs: 60_000,
  };
  const client = new AwsClient({
    accessKeyId: accessKey,
    secretAccessKey: secretKey,
    service: "s3",
    retries: 0,
  });
  const put = (key: string, body: string) =>
    client.fetch(`${access.endpoint}/${BUCKET}/${key}`, { method: "PUT", body })
      .then((response) => response.text().then(() => response.ok), () => false);
  try {
    await eventually(async () => {
      if (!child.isRunning) throw new Error(`weed ended\n${child.tail()}`);
      await put("", "");
      return await put("ready", "x".repeat(100_000));
    }, PATIENCE_MS);
  } catch (error) {
    await stop();
    throw error;
  }
  return { port, access, stop };
}
