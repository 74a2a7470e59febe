// SPDX-License-Identifier: Apache-2.0
import { randomBytes } from "node:crypto";
import { rmqCommand } from "../../../base/text/command_line.ts";
import { readSavedText } from "../../../base/text/saved_text.ts";
import { passwordWeakness } from "../../../access/passwords.ts";
import { UsageError } from "../../../base/usage_error.ts";
import type { AdminPeer } from "../../../requests/ask.ts";
import { readUsers, writeUsers } from "../../../admin/user_copy.ts";
import { userServers } from "../../../admin/user_servers.ts";
import { createUser, deleteUser, getUser, listUsers, updateUser } from "../../../admin/users.ts";
import { findWord, USER_STATUSES, USER_TYPES, type UserInfo } from "../../../protocol/bodies/users.ts";
import type { Surroundings } from "../../command/command.ts";
import { confirm } from "../../command/confirm.ts";
import { adminCommand, brokerOptions, FAILURES, yesOption } from "../command.ts";
import { CHANGED_JSON, changeEverywhere, readEverywhere, userOperand } from "./user_servers.ts";

const GENERATED_PASSWORD_BYTES = 16;

const userOptions = {
  "password-file": { value: "FILE", help: "File containing the user's password" },
  type: { value: "normal|super", help: "A super user may do everything" },
  status: { value: "enable|disable", help: "A disabled user is refused, and its connections are closed" },
  ...brokerOptions,
} as const;

const list = adminCommand({
  name: "list",
  summary: "List users, and the servers that have them",
  options: brokerOptions,
  examples: [["user list", "List all users"]],
  json: `{"users": [{"username", "userType", "userStatus", "servers": [names]}],
 ${FAILURES}}`,
  async run(context) {
    const { cluster, out } = context;
    const read = async (server: AdminPeer) =>
      (await listUsers(server)).map(({ password: _, ...user }) => user);
    const { items: users, where } = await readEverywhere(context, read);
    if (out.isJson) return await out.json({ users, failures: cluster.failures });
    if (users.length === 0) return await out.line(cluster.nothing("No users.", "there are users"));
    await out.table({
      columns: ["USER", "TYPE", "STATUS", "SERVERS"].map((head) => ({ head })),
      rows: users.map((
        { username, userType = "Normal", userStatus = "enable", servers },
      ) => [username, userType, `${userStatus}d`, where(servers)]),
    });
  },
});

const create = adminCommand({
  name: "create",
  summary: "Create a user on every broker",
  help: "Without --password-file, a random password is generated and printed once.",
  operands: [{ name: "USER" }],
  options: userOptions,
  examples: [["user create alice", "Create a user without any rights"]],
  json: `{"username", "password" (if generated), ${CHANGED_JSON}}`,
  async run(context) {
    const { given, operands: [username], out, surroundings } = context;
    const user = givenUser(username, given, surroundings);
    const generated = user.password === undefined
      ? { password: randomBytes(GENERATED_PASSWORD_BYTES).toString("hex") }
      : {};
    await changeEverywhere(
      context,
      `Created user ${username}`,
      { username, ...generated },
      (server) => createUser(server, { ...user, ...generated }),
      (set) => `run \`${rmqCommand`user copy SOURCE --broker ${set}`}\``,
    );
    if (!out.isJson && generated.password !== undefined) await out.line(`Password: ${generated.password}`);
  },
});

const update = adminCommand({
  name: "update",
  summary: "Change a user's password, type or status",
  operands: [userOperand],
  options: userOptions,
  examples: [["user update alice --status disable", "Lock a user out immediately"]],
  json: `{"username", ${CHANGED_JSON}}`,
  async run(context) {
    const { given, operands: [username], surroundings } = context;
    const user = givenUser(username, given, surroundings);
    if ((user.password ?? user.userType ?? user.userStatus) === undefined) {
      throw new UsageError("nothing to change: pass --password-file, --type or --status.");
    }
    await changeEverywhere(
      context,
      `Updated user ${username}`,
      { username },
      (server) => updateUser(server, user),
    );
  },
});

const remove = adminCommand({
  name: "delete",
  summary: "Delete a user and its rules",
  operands: [userOperand],
  options: { ...brokerOptions, ...yesOption },
  examples: [["user delete alice --yes", "Delete without a prompt"]],
  json: `{"username", ${CHANGED_JSON}}`,
  async run(context) {
    const { cluster, given, operands: [username], surroundings } = context;
    const found = await cluster.each(
      await userServers(cluster, given),
      (server) => getUser(server, username),
    );
    if (found.every(([, user]) => user === undefined)) {
      throw new Error(cluster.nothing(`unknown user ${username}.`, `the user ${username} exists`));
    }
    await confirm(surroundings, given.yes, `Delete user ${username} and its rules`);
    await changeEverywhere(
      context,
      `Deleted user ${username}`,
      { username },
      (server) => deleteUser(server, username),
    );
  },
});

const copy = adminCommand({
  name: "copy",
  summary: "Copy all users and rules from one broker to the other servers",
  help: "Needs the credentials of a super user. Users of the same name are overwritten, with their rules. " +
    "Users that the source lacks are kept.",
  operands: [{ name: "SOURCE", kind: "broker" }],
  options: { ...brokerOptions, ...yesOption },
  examples: [["user copy broker-a --broker broker-c --yes", "Give a new broker the users of broker-a"]],
  json: `{"usernames": [names], ${CHANGED_JSON}}`,
  async run(context) {
    const { cluster, given, operands: [broker], surroundings } = context;
    const [source] = await cluster.brokers({ broker });
    const users = await readUsers(source);
    await confirm(surroundings, given.yes, `Overwrite users and rules with those of ${broker}`);
    const usernames = Array.from(users.keys(), ({ username }) => username);
    await changeEverywhere(context, `The users of ${broker} are`, { usernames }, async (server) => {
      if (server.address !== source.address) await writeUsers(server, users);
    });
  },
});

export const userCommands = [list, create, update, remove, copy];

function givenUser(
  username: string,
  given: { [Name in keyof typeof userOptions]?: string | undefined },
  { complain }: Surroundings,
): UserInfo {
  const file = given["password-file"];
  const password = file === undefined ? undefined : readSavedText(file).trim();
  if (password === "") throw new Error(`${file} is empty; it must contain the password.`);
  const weakness = passwordWeakness(username, password);
  if (weakness !== undefined) complain(`warning: the password ${weakness}.\n`);
  return {
    username,
    password,
    userType: given.type === undefined ? undefined : wordOption("--type", USER_TYPES, given.type),
    userStatus: given.status === undefined ? undefined : wordOption("--status", USER_STATUSES, given.status),
  };
}

/** One of `words`, in any case. @throws UsageError */
export function wordOption<W extends string>(option: string, words: readonly W[], text: string): W {
  const word = findWord(words, text);
  if (word === undefined) {
    throw new UsageError(`${option} takes ${words.join(", ").toLowerCase()}, not ${text}.`);
  }
  return word;
}
