// SPDX-License-Identifier: Apache-2.0
/** Reads files that people write. */
import { readFileSync } from "node:fs";
import { savedText } from "./saved_text.ts";

/** @param otherwise stands for a missing file */
export function readText(path: string, otherwise?: string): string {
  try {
    return savedText(readFileSync(path));
  } catch (error) {
    const { code, message } = error as { code?: string; message: string };
    if (code === "ENOENT" && otherwise !== undefined) return otherwise;
    throw new Error(`cannot read ${path}: ${code === "ENOENT" ? "no such file" : message}`, { cause: error });
  }
}

export function readSecretKey(file: string): string {
  const secretKey = readText(file).trim();
  if (secretKey === "") throw new Error(`${file} is empty; it must contain the secret key.`);
  return secretKey;
}
