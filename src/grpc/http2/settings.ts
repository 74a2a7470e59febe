// SPDX-License-Identifier: Apache-2.0
/** The payloads of SETTINGS frames. */
import { Buffer } from "node:buffer";
import { flowError, protocolError } from "./errors.ts";
import {
  LARGEST_FRAME_SIZE_SETTING,
  MAX_PAYLOAD_BYTES,
  MAX_WINDOW_BYTES,
  Setting,
  SETTING_BYTES,
} from "./frames.ts";

/** The settings that change what the server sends. */
export interface ClientSettings {
  initialWindowBytes?: number;
  headerTableBytes?: number;
}

/** @throws ConnectionError */
export function parseSettings(payload: Buffer): ClientSettings {
  const settings: ClientSettings = {};
  for (let at = 0; at < payload.length; at += SETTING_BYTES) {
    const value = payload.readUInt32BE(at + 2);
    switch (payload.readUInt16BE(at)) {
      case Setting.HEADER_TABLE_SIZE:
        settings.headerTableBytes = value;
        break;
      case Setting.INITIAL_WINDOW_SIZE:
        if (value > MAX_WINDOW_BYTES) throw flowError(`invalid INITIAL_WINDOW_SIZE ${value}`);
        settings.initialWindowBytes = value;
        break;
      case Setting.ENABLE_PUSH:
        if (value > 1) throw protocolError(`invalid ENABLE_PUSH ${value}`);
        break;
      case Setting.MAX_FRAME_SIZE:
        if (value < MAX_PAYLOAD_BYTES || value > LARGEST_FRAME_SIZE_SETTING) {
          throw protocolError(`invalid MAX_FRAME_SIZE ${value}`);
        }
    }
  }
  return settings;
}

export function encodeSettings(...settings: (readonly [id: number, value: number])[]): Buffer {
  const payload = Buffer.allocUnsafe(settings.length * SETTING_BYTES);
  let at = 0;
  for (const [id, value] of settings) at = payload.writeUInt32BE(value, payload.writeUInt16BE(id, at));
  return payload;
}
