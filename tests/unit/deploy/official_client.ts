// SPDX-License-Identifier: Apache-2.0
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Child } from "../../harness/processes/child.ts";
import { NODE_MODULES } from "../../interop/grpc/driver.ts";

const SCRIPT = fileURLToPath(new URL("official_client.cjs", import.meta.url));

/** A new Node.js client sends a message to the topic bills, and receives it. @param folder has the secrets */
export async function exchangeWithNode(folder: string, endpoint: string, body: string): Promise<void> {
  const password = readFileSync(join(folder, "secrets/admin.secret"), "utf8").trim();
  const client = new Child("node", [SCRIPT, endpoint, "admin", password, body], {
    name: "node",
    env: {
      HOME: folder,
      NODE_PATH: NODE_MODULES,
      GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: join(folder, "ca.pem"),
      no_grpc_proxy: endpoint.split(":")[0],
    },
  });
  await client.waitForLine(new RegExp(`^got ${body}$`)).finally(() => client.kill());
}
