// SPDX-License-Identifier: Apache-2.0

/** Why listening failed, as the end of an error message. */
export function listenProblem(error: unknown): string {
  const { code, message } = error as { code?: string; message: string };
  switch (code) {
    case "EADDRINUSE":
      return "the port is in use";
    case "EACCES":
      return "permission denied (ports below 1024 need root)";
    // Deno says EINVAL.
    case "EADDRNOTAVAIL":
    case "EINVAL":
      return "this machine does not have the address (bindAddress)";
    default:
      return message;
  }
}

/** A port could not be opened. */
export class ListenError extends Error {}
