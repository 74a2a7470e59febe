// SPDX-License-Identifier: Apache-2.0
/**
 * ASK_CATALOG, the one request between servers about the catalog. Question and answer are encrypted with the password
 * of the asking server's own user, and the answer repeats a nonce of the question. So passwords are never sent in the
 * clear, and no plain or replayed answer is believed.
 */
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { PasswordCipher } from "../access/users/password_cipher.ts";
import type { Fields } from "../protocol/header.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused, ResponseError } from "../protocol/response_error.ts";
import type { Response } from "../remoting/command.ts";

/** One of those in `questions.ts`. */
export type Question = { readonly kind: string; readonly [member: string]: unknown };

/** Asks one server. Rejects with ResponseError or RemotingIoError. */
export type Ask = <Answer>(question: Question) => Promise<Answer>;

/** Sends a request that must succeed. @returns the body of the response */
export type Transport = (code: number, fields: Fields, body: Uint8Array) => Promise<Uint8Array | null>;

interface Envelope {
  readonly nonce: string;
  readonly question?: Question;
  readonly answer?: unknown;
}

export function sealedAsk(transport: Transport, secret: string): Ask {
  const cipher = new PasswordCipher([secret]);
  return async <Answer>(question: Question) => {
    const nonce = randomBytes(16).toString("hex");
    const body = await transport(RequestCode.ASK_CATALOG, {}, seal({ nonce, question }, cipher));
    const envelope = unseal(body, cipher);
    if (envelope?.nonce === nonce && envelope.answer !== undefined) return envelope.answer as Answer;
    throw refused("an answer about the catalog is not sealed for its question, and is ignored");
  };
}

/** @param secret the password of the super user who has signed the request @throws ResponseError */
export async function answerSealed(
  body: Uint8Array | null,
  secret: string | undefined,
  answerTo: (question: Question) => object | Promise<object>,
): Promise<Response> {
  const cipher = secret === undefined ? undefined : new PasswordCipher([secret]);
  const envelope = cipher && unseal(body, cipher);
  if (envelope?.question === undefined) {
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      "the catalog answers only super users; use the same innerClientAuthenticationCredentials on all servers",
    );
  }
  const answer = await answerTo(envelope.question);
  return { code: ResponseCode.SUCCESS, body: seal({ nonce: envelope.nonce, answer }, cipher!) };
}

/** Whether the server has no `catalogSet`, or is of a version without a catalog. */
export function isUnsupported(error: unknown): boolean {
  return error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
}

function seal(envelope: Envelope, cipher: PasswordCipher): Uint8Array {
  return Buffer.from(cipher.encrypt(JSON.stringify(envelope)));
}

function unseal(body: Uint8Array | null, cipher: PasswordCipher): Envelope | undefined {
  const text = cipher.decrypt(new TextDecoder().decode(body ?? undefined));
  return text === undefined ? undefined : JSON.parse(text);
}
