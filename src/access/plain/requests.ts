// SPDX-License-Identifier: Apache-2.0
/** Requests 50–54, which manage the accounts of ACL 1.0. [RMQ AdminBrokerProcessor of 4.9] */
import { resolve } from "node:path";
import { isSeq, Scalar } from "yaml";
import type { Clock } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { bool, type Fields, text } from "../../protocol/header.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Handler } from "../../remoting/request.ts";
import { auditChange } from "../audit.ts";
import type { Accounts } from "./accounts.ts";
import { PERMISSIONS } from "./acl_file.ts";

/** Apache uses the first two numbers for long polls as well. */
const UPDATE_FAILED = 209;
const DELETE_FAILED = 210;
const WHITE_LIST_FAILED = 211;

/** Returns a description for the audit log. */
type Change = (accounts: Accounts, fields: Partial<Fields>, nowMs: number) => string;

/** @param brokerFields `brokerName`, `brokerAddr` and `clusterName` */
export function accountHandlers(
  accounts: Accounts,
  clock: Clock,
  brokerFields: () => Fields,
): [number, Handler][] {
  const code = ResponseCode.SUCCESS;
  const changing = (change: Change, failureCode: number): Handler => (request) => {
    try {
      // Do not overwrite an edit that has not been reloaded yet.
      accounts.load();
      auditChange(request, change(accounts, request.fields ?? {}, clock.nowMs()));
      return { code };
    } catch (error) {
      return { code: failureCode, remark: messageOf(error) };
    }
  };
  return [
    [RequestCode.UPDATE_AND_CREATE_ACL_CONFIG, changing(putAccount, UPDATE_FAILED)],
    [RequestCode.DELETE_ACL_CONFIG, changing(deleteAccount, DELETE_FAILED)],
    [RequestCode.UPDATE_GLOBAL_WHITE_ADDRS_CONFIG, changing(putWhiteList, WHITE_LIST_FAILED)],
    [
      RequestCode.GET_BROKER_CLUSTER_ACL_INFO,
      () => ({ code, fields: { ...brokerFields(), ...versionsOf(accounts) } }),
    ],
    [RequestCode.GET_BROKER_CLUSTER_ACL_CONFIG, () => {
      const plainAccessConfigs = Array.from(accounts.byKey.values(), ({ config }) => config);
      return { code, body: encodeJson({ globalWhiteAddrs: accounts.whiteAddresses, plainAccessConfigs }) };
    }],
  ];
}

function putAccount(accounts: Accounts, fields: Partial<Fields>, nowMs: number): string {
  const accessKey = text.read(fields.accessKey, "accessKey");
  const rights = rightsIn(fields);
  const keys = {
    accessKey: quoted(accessKey),
    secretKey: fields.secretKey ? quoted(fields.secretKey) : undefined,
  };
  const given = Object.entries({ ...keys, ...rights }).filter(([, value]) => value !== undefined);
  const [place] = placesOf(accounts, accessKey);
  accounts.edit(place?.path ?? accounts.mainPath, nowMs, (document) => {
    if (!isSeq(document.get("accounts"))) document.set("accounts", document.createNode([]));
    if (place === undefined) return document.addIn(["accounts"], Object.fromEntries(given));
    for (const [key, value] of given) document.setIn(["accounts", place.index, key], value);
  });
  return `set the account ${accessKey}: ${JSON.stringify(rights)}`;
}

/** Absent fields are undefined. @throws Error for an unknown permission */
function rightsIn(fields: Partial<Fields>) {
  const [topicPerms, groupPerms] = [fields.topicPerms, fields.groupPerms].map((list) =>
    list === undefined ? undefined : split(list)
  );
  const defaultTopicPerm = fields.defaultTopicPerm || undefined;
  const defaultGroupPerm = fields.defaultGroupPerm || undefined;
  for (const entry of [defaultTopicPerm, defaultGroupPerm, topicPerms, groupPerms].flat()) {
    if (entry === undefined || PERMISSIONS.has(entry.split("=").at(-1)!.trim())) continue;
    throw new Error(
      `Parse resource permission error for ${entry}.\nUse ${[...PERMISSIONS.keys()].join(", ")}.`,
    );
  }
  const admin = String(bool.read(fields.admin, "admin"));
  return {
    whiteRemoteAddress: fields.whiteRemoteAddress,
    admin,
    defaultTopicPerm,
    defaultGroupPerm,
    topicPerms,
    groupPerms,
  };
}

/** Also deletes duplicates, which would otherwise take the account's place. */
function deleteAccount(accounts: Accounts, { accessKey = "" }: Partial<Fields>, nowMs: number): string {
  const places = placesOf(accounts, accessKey);
  if (places.length === 0) {
    throw new Error(`The accesskey[${accessKey}] corresponding to accessConfig has been deleted failed.`);
  }
  for (const { path, index } of places.reverse()) {
    accounts.edit(path, nowMs, (document) => document.deleteIn(["accounts", index]));
  }
  return `deleted the account ${accessKey}`;
}

function putWhiteList(accounts: Accounts, fields: Partial<Fields>, nowMs: number): string {
  const addresses = split(text.read(fields.globalWhiteAddrs, "globalWhiteAddrs"));
  const path = resolve(fields.aclFileFullPath || accounts.mainPath);
  if (!accounts.files.has(path)) throw new Error(`${path} is not one of this broker's ACL files`);
  accounts.edit(path, nowMs, (document) => document.set("globalWhiteRemoteAddresses", addresses));
  return `set the white list of ${path}: ${JSON.stringify(addresses)}`;
}

function versionsOf({ files, mainPath }: Accounts): Fields {
  const versions = Object.fromEntries(Array.from(files, ([path, { version }]) => [path, version.toJson()]));
  return { version: JSON.stringify(versions[mainPath]), allAclFileVersion: JSON.stringify(versions) };
}

function placesOf({ files }: Accounts, accessKey: string): { path: string; index: number }[] {
  return [...files].flatMap(([path, { accounts }]) =>
    accounts.flatMap(({ config }, index) => config.accessKey === accessKey ? [{ path, index }] : [])
  );
}

/** Splits at commas outside braces. */
function split(list: string): string[] {
  return list.split(/,(?![^{]*\})/).map((item) => item.trim()).filter(Boolean);
}

/** Keeps Apache 4.x from reading a key as a number. */
function quoted(value: string): Scalar {
  return Object.assign(new Scalar(value), { type: Scalar.QUOTE_DOUBLE });
}
