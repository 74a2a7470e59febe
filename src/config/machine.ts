// SPDX-License-Identifier: Apache-2.0
import { availableParallelism, homedir, hostname, userInfo } from "node:os";
import process from "node:process";
import { readSystemFile } from "../base/os/system_file.ts";
import { chooseLocalAddress } from "./local_address.ts";

/** The properties of the host that defaults depend on. */
export interface Machine {
  readonly processors: number;
  readonly hostName: string;
  readonly homeDirectory: string;
  /** The home directory of the user's account, which Java uses whatever $HOME says. */
  readonly accountDirectory?: string | undefined;
  /** The default advertised address. */
  readonly localAddress: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

export function thisMachine(): Machine {
  return {
    processors: availableParallelism(),
    hostName: hostname() || "DEFAULT_BROKER",
    homeDirectory: homedir(),
    accountDirectory: accountDirectory(),
    localAddress: chooseLocalAddress().address,
    environment: process.env,
  };
}

/** Reads the password file first, because Bun's `userInfo` only repeats $HOME. */
function accountDirectory(): string | undefined {
  const accounts = (readSystemFile("/etc/passwd") ?? "").split("\n").map((line) => line.split(":"));
  const [, , , , , directory] = accounts.find(([, , uid]) => uid === String(process.getuid?.())) ?? [];
  try {
    return directory ?? userInfo().homedir;
  } catch {
    // A container may run under a user id that has no account.
    return undefined;
  }
}
