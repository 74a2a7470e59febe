// SPDX-License-Identifier: Apache-2.0
/**
 * A member's id, in Apache's files. `brokerIdentity` holds `cluster#brokerName#id`. While the controller is
 * being asked for an id, `brokerIdentity-temp` also holds the code that makes the request repeatable.
 * [RMQ ReplicasManager.register]
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import type { ControllerApi } from "../../../requests/controller_api.ts";
import type { BrokerSetName } from "../../../protocol/headers/controller.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { Files } from "../../../store/files/files.ts";
import { makeDurableDirectory } from "../../../store/files/make_directory.ts";
import { ConfigFileError } from "../../state/json_file.ts";

interface Claim {
  readonly id: number;
  readonly checkCode: string;
}

export class Identity {
  readonly #files: Files;
  readonly #path: string;
  readonly #set: BrokerSetName;
  #id: number | undefined;
  #claim: Claim | undefined;

  /** @throws ConfigFileError if a file is damaged or belongs to another set */
  constructor(files: Files, path: string, { clusterName, brokerName }: BrokerSetName) {
    this.#files = files;
    this.#path = path;
    this.#set = { clusterName, brokerName };
    this.#id = this.#read(path)?.id;
    if (this.#id === undefined) this.#claim = this.#read(this.#tempPath);
  }

  /** Undefined until a controller has given one. */
  get id(): number | undefined {
    return this.#id;
  }

  /** The store must be locked. Rejects if another broker was faster; the next call asks for another id. */
  async obtain(api: Pick<ControllerApi, "nextBrokerId" | "applyBrokerId">, newCode: string): Promise<number> {
    if (this.#claim === undefined) {
      const id = await api.nextBrokerId(this.#set);
      this.#write(this.#tempPath, `${id}#${newCode}`);
      this.#claim = { id, checkCode: newCode };
    }
    const { id, checkCode } = this.#claim;
    try {
      await api.applyBrokerId({ ...this.#set, appliedBrokerId: id, registerCheckCode: checkCode });
    } catch (error) {
      const isTaken = error instanceof ResponseError &&
        error.code === ResponseCode.CONTROLLER_BROKER_ID_INVALID;
      if (isTaken) this.#claim = undefined;
      throw error;
    }
    this.#write(this.#path, String(id));
    this.#files.remove(this.#tempPath);
    this.#id = id;
    return id;
  }

  get #tempPath(): string {
    return `${this.#path}-temp`;
  }

  get #prefix(): string {
    return `${this.#set.clusterName}#${this.#set.brokerName}#`;
  }

  #write(path: string, rest: string): void {
    makeDurableDirectory(this.#files, dirname(path));
    this.#files.replace(path, Buffer.from(this.#prefix + rest));
  }

  #read(path: string): Claim | undefined {
    if (this.#files.stat(path) === undefined) return undefined;
    const text = Buffer.from(this.#files.read(path)).toString().trim();
    if (text === "") return undefined;
    const match = text.startsWith(this.#prefix) &&
      /^([1-9]\d{0,14})(?:#(.*))?$/.exec(text.slice(this.#prefix.length));
    if (match) return { id: Number(match[1]), checkCode: match[2] ?? "" };
    throw new ConfigFileError(
      path,
      `it says ${
        JSON.stringify(text.slice(0, 300))
      }, not ${this.#prefix}ID. If this store belongs to another ` +
        "broker set, correct brokerClusterName, brokerName or storePathRootDir",
    );
  }
}
