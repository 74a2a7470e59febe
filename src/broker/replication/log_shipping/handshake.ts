// SPDX-License-Identifier: Apache-2.0
/**
 * What two `rmq` brokers exchange on a protected replication connection, before Apache's stream begins:
 *
 *     slave   HELLO
 *     master  MAGIC, the protections that it requires (1), nonce (32)
 *     slave   nonce (32), proof (32)      with a secret only
 *     master  proof (32)                  with a secret only
 *
 * A proof is the HMAC-SHA256 of the sender's role and both nonces, so it can't be replayed or reflected.
 */
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import type { Socket } from "node:net";

/** The offset -1. An Apache master takes any bytes for an acknowledgement, and these acknowledge nothing. */
export const HELLO = Buffer.alloc(8, 0xff);
const MAGIC = Buffer.from("rmq-ha-1");
const NONCE_BYTES = 32;
const PROOF_BYTES = 32;
/** What a peer requires, by the byte in its greeting. */
const REQUIREMENTS = ["nothing", "haSecretFile", "haTlsEnable", "haSecretFile and haTlsEnable"];

export interface Requirements {
  readonly secret: Buffer | undefined;
  readonly hasTls: boolean;
}

const codeOf = ({ secret, hasTls }: Requirements) => (secret ? 1 : 0) + (hasTls ? 2 : 0);

/** One end of the exchange. Its methods reject if the socket closes; the caller sets the deadline. */
export class Handshake {
  readonly #socket: Socket;
  readonly #own: Requirements;
  #bytes: Buffer;
  #masterNonce: Buffer = randomBytes(NONCE_BYTES);
  #wake = () => {};

  constructor(socket: Socket, own: Requirements, first: Buffer = Buffer.alloc(0)) {
    this.#socket = socket;
    this.#own = own;
    this.#bytes = first;
    socket.on("data", this.#onData).on("close", () => this.#wake());
  }

  async greetMaster(): Promise<void> {
    const problem =
      "it has no haSecretFile or haTlsEnable, or refuses this broker's certificate; see its log";
    this.#socket.write(HELLO);
    if (!MAGIC.equals(await this.#read(MAGIC.length, problem))) throw new Error(problem);
    const [theirs] = await this.#read(1, problem);
    this.#masterNonce = await this.#read(NONCE_BYTES, problem);
    const ours = codeOf(this.#own);
    if (theirs === ours) return;
    throw new Error(`it has ${REQUIREMENTS[theirs] ?? theirs}, but this broker has ${REQUIREMENTS[ours]}`);
  }

  async greetSlave(): Promise<void> {
    const problem = "it is not a broker with haSecretFile or haTlsEnable";
    if (!HELLO.equals(await this.#read(HELLO.length, problem))) throw new Error(problem);
    this.#socket.write(Buffer.concat([MAGIC, Buffer.of(codeOf(this.#own)), this.#masterNonce]));
  }

  async authenticateMaster(): Promise<void> {
    if (this.#own.secret === undefined) return;
    const nonce = randomBytes(NONCE_BYTES);
    this.#socket.write(Buffer.concat([nonce, this.#proof("slave", nonce)]));
    await this.#expect(this.#proof("master", nonce));
  }

  /** The slave proves first, so a stranger gets nothing to guess the secret from. */
  async authenticateSlave(): Promise<void> {
    if (this.#own.secret === undefined) return;
    const nonce = await this.#read(NONCE_BYTES, "it did not prove that it has the secret of haSecretFile");
    await this.#expect(this.#proof("slave", nonce));
    this.#socket.write(this.#proof("master", nonce));
  }

  /** Stops reading, and returns the bytes that came after the exchange. */
  finish(): Buffer {
    this.#socket.off("data", this.#onData);
    if (this.#socket.destroyed) throw new Error("it closed the connection");
    return this.#bytes;
  }

  #proof(role: "master" | "slave", slaveNonce: Buffer): Buffer {
    return createHmac("sha256", this.#own.secret!).update(role).update(this.#masterNonce).update(slaveNonce)
      .digest();
  }

  async #expect(proof: Buffer): Promise<void> {
    const problem = "its haSecretFile has another secret";
    if (!timingSafeEqual(proof, await this.#read(PROOF_BYTES, problem))) throw new Error(problem);
  }

  async #read(byteCount: number, problem: string): Promise<Buffer> {
    while (this.#bytes.length < byteCount) {
      if (this.#socket.destroyed) throw new Error(problem);
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    const taken = this.#bytes.subarray(0, byteCount);
    this.#bytes = this.#bytes.subarray(byteCount);
    return taken;
  }

  readonly #onData = (chunk: Buffer): void => {
    this.#bytes = Buffer.concat([this.#bytes, chunk]);
    this.#wake();
  };
}
