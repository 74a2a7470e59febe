// SPDX-License-Identifier: Apache-2.0
/** The keys that an administrator's requests are signed with, for brokers with access control. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Credentials } from "../../remoting/signature.ts";
import { UsageError } from "../../base/usage_error.ts";

export interface GivenCredentials {
  readonly "access-key"?: string | undefined;
  readonly "secret-key-file"?: string | undefined;
}

/**
 * As the options say; else as `conf/tools.yml` in ROCKETMQ_HOME does, which mqadmin reads, too; else none.
 * @throws UsageError, or Error for a file that can't be read
 */
export function credentialsOf(
  { "access-key": accessKey, "secret-key-file": file }: GivenCredentials,
  environment: Readonly<Record<string, string | undefined>> = {},
): Credentials | undefined {
  if (accessKey !== undefined || file !== undefined) {
    if (accessKey === undefined || file === undefined) {
      throw new UsageError("--access-key and --secret-key-file go together.");
    }
    const secretKey = readText(file).trim();
    if (secretKey === "") throw new Error(`${file} is empty: the secret key is expected in it.`);
    return { accessKey, secretKey };
  }
  const home = environment.ROCKETMQ_HOME;
  return home ? credentialsInHome(join(home, "conf", "tools.yml")) : undefined;
}

function credentialsInHome(path: string): Credentials | undefined {
  const text = readText(path, "");
  const accessKey = scalar(text, "accessKey");
  const secretKey = scalar(text, "secretKey");
  return accessKey && secretKey ? { accessKey, secretKey } : undefined;
}

function readText(path: string, otherwise?: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    const { code, message } = error as { code?: string; message: string };
    if (code === "ENOENT" && otherwise !== undefined) return otherwise;
    throw new Error(`${path} can't be read: ${code === "ENOENT" ? "there is no such file" : message}`, {
      cause: error,
    });
  }
}

/** A top-level `key: value` of a YAML file; what the file may hold beside it is none of our business. */
function scalar(yaml: string, key: string): string | undefined {
  for (const line of yaml.split(/\r?\n/)) {
    const [, name, rest] = /^([A-Za-z]+)\s*:\s+(.*)$/.exec(line) ?? [];
    if (name !== key) continue;
    const [, double, single] = /^(?:"([^"\\]*)"|'([^']*)')\s*(?:#.*)?$/.exec(rest) ?? [];
    return double ?? single ?? rest.replace(/(^|\s)#.*$/, "").trim();
  }
  return undefined;
}
