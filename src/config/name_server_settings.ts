// SPDX-License-Identifier: Apache-2.0
import { keysOf, settingsOf, type ValuesOf } from "./key.ts";
import { consoleArea } from "./keys/console.ts";
import { controllerArea, controllerSettings } from "./keys/controller.ts";
import {
  nameServerArea,
  nameServerFileArea,
  nameServerLookupArea,
  nameServerNetworkArea,
} from "./keys/name_server.ts";
import { nameServerAccessArea } from "./keys/security.ts";
import { tlsArea, tlsSettings } from "./keys/tls.ts";

/** The areas in the order of the documentation and of `-p`. */
export const nameServerAreas = [
  nameServerNetworkArea,
  nameServerArea,
  nameServerFileArea,
  nameServerLookupArea,
  nameServerAccessArea,
  tlsArea,
  consoleArea,
  controllerArea,
] as const;

export const nameServerRoleKeys = keysOf(nameServerAreas);

/** A name server's validated settings, declared in `keys/`. Immutable: a live change produces a new object. */
export interface NameServerSettings extends Readonly<ReturnType<typeof nameServerSettings>> {}

/** The settings that keys declare with `as`, plus those computed from several keys. */
export function nameServerSettings(values: ValuesOf<typeof nameServerRoleKeys>) {
  return {
    ...settingsOf(nameServerRoleKeys, values),
    /** How long route requests are rejected after startup. */
    routeHoldMs: values.needWaitForService ? values.waitSecondsForService * 1000 : 0,
    tls: tlsSettings(values),
    controller: controllerSettings(values),
  };
}
