// SPDX-License-Identifier: Apache-2.0
/** Replaces a cluster's secrets or authorities. Old and new are both valid until every server has the new. */
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { writeUsers } from "../../../admin/user_copy.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { confirm } from "../../command/confirm.ts";
import { adminCommand } from "../command.ts";
import { asAdministrator } from "../../../deploy/administrator.ts";
import { Deployment, type Described, describedIn, surveyCurrent } from "../../../deploy/deployment.ts";
import { finalCheck } from "./final_check.ts";
import type { Fleet } from "../../../deploy/fleet.ts";
import { isDeployed, type Survey } from "../../../deploy/host_state.ts";
import { noteFinished, noteUnfinished, resume } from "../../../deploy/journal.ts";
import { userKeepers } from "../../../deploy/new_users.ts";
import { absenceWarnings } from "../../../deploy/plan_text.ts";
import { requireEnoughHosts } from "../../../deploy/refusals.ts";
import { folderRevision, latestRevision } from "../../../deploy/revision.ts";
import { rolloutOn } from "../../../deploy/rollout.ts";
import {
  ADMIN_SECRET,
  AUTHORITY_NAMES,
  certificatesIn,
  innerUserOf,
  newAuthorityCertificate,
  newKey,
  newPassword,
  newPasswordKey,
  readIfPresent,
  SECRETS,
  writeSecret,
} from "../../../deploy/secrets.ts";
import { localPrograms } from "../../../deploy/versions.ts";
import { dryRunOption, folderOperand, rolloutOptions, withFleet } from "./fleet.ts";

const PLANS = {
  secrets: [
    "create a new user for the servers, and give admin a new password",
    "encrypt the stored passwords with a new key; password.key keeps the former ones, which backups need",
    "restart the name servers and brokers, one at a time",
    "delete the servers' former user",
  ],
  authority: [
    "create new authorities, which all servers trust beside the former ones",
    "restart etcd, one member at a time",
  ],
  finish: [
    "give every host new keys and certificates; clients without the new ca.pem can't connect from then on",
    "stop trusting the former authorities, and restart etcd, one member at a time",
  ],
} as const;

export const rotateCommand = adminCommand({
  name: "rotate",
  summary: "Replace the secrets or the authority of a deployed cluster",
  help:
    "WHAT is `secrets` or `authority`. `secrets` replaces the passwords of admin and of the servers, and " +
    "the key of the stored passwords. `authority` takes two runs: the first adds a new authority to ca.pem, " +
    "and once all clients have that file, a run with --finish changes to it. It can be repeated after a " +
    "failure. See docs/operate/cluster.md.",
  isLocal: true,
  operands: [folderOperand, { name: "WHAT" }],
  options: {
    finish: { help: "Change to the new authority, and drop the former one" },
    ...dryRunOption,
    ...rolloutOptions,
  },
  examples: [
    ["cluster rotate prod secrets", "Replace the passwords and the password key"],
    ["cluster rotate prod authority", "Add a new authority to prod/ca.pem"],
    ["cluster rotate prod authority --finish", "Change to it"],
  ],
  async run(context) {
    const { given, operands: [folder, what], out, surroundings } = context;
    if (what !== "secrets" && what !== "authority") {
      throw new UsageError(`WHAT is secrets or authority, not ${what}.`);
    }
    if (given.finish && what === "secrets") throw new UsageError("--finish is for the authority.");
    const described = describedIn(folder);
    const { site } = described;
    const operand = given.finish ? "authority --finish" : what;
    const begun = resume(folder, "rotate", operand);
    if (given.finish && !begun && !existsSync(join(folder, SECRETS, "ca.next.pem"))) {
      throw new Error("there is no new authority. Run the command without --finish first.");
    }
    return await withFleet(context, async (fleet) => {
      const survey = await surveyCurrent(fleet, described);
      requireEnoughHosts(site, survey);
      // A name server that is down would keep the former passwords.
      if (what === "secrets") { for (const error of survey.unreachable.values()) throw new Error(error); }
      if (!begun && !existsSync(join(folder, SECRETS, "ca.next.pem"))) requireDeployed(described, survey);
      for (const line of PLANS[given.finish ? "finish" : what]) await out.line(line);
      const absent = [...survey.unreachable.keys()];
      const warnings = given.finish
        ? absent.map((host) =>
          `${host} does not answer. It can't serve until a deployment gives it its new keys.`
        )
        : absenceWarnings(site, absent, []);
      for (const text of warnings) fleet.operator.warn(text);
      if (given["dry-run"]) return 0;
      await confirm(surroundings, given.yes, `Rotate the ${what} of ${site.description.name}`);
      const note = (values: Record<string, string>) =>
        noteUnfinished(folder, { command: "rotate", operand, values });
      if (what === "secrets") await rotateSecrets(fleet, described, begun, note);
      else if (given.finish) await changeAuthorities(fleet, described, begun?.step, (step) => note({ step }));
      else await addAuthorities(fleet, described);
      noteFinished(folder);
      const status = await finalCheck(site, context);
      await out.line(`\nBack up ${join(folder, SECRETS)} again.`);
      if (what === "secrets") await out.line(`The password of admin is in ${join(folder, ADMIN_SECRET)}.`);
      else if (!given.finish) {
        await out.line(`Give ${join(folder, "ca.pem")} to every client, and repeat with --finish.`);
      }
      return status;
    });
  },
});

/** A rotation deploys the folder, and its plan shows no other change. @throws Error */
function requireDeployed({ site, text }: Described, survey: Survey): void {
  const isCurrent = latestRevision(survey)?.digest === folderRevision(site.folder, text).digest;
  if (isCurrent && [...survey.states.values()].every(isDeployed)) return;
  throw new Error("the hosts don't have what the folder describes. Run `rmq cluster deploy` first.");
}

async function deploy(fleet: Fleet, described: Described): Promise<void> {
  const programs = localPrograms(undefined, fleet.operator.process);
  await (await Deployment.plan(fleet, described, { programs })).apply();
}

/** @param begun the new secrets by their files' names, and whether the servers have the new user */
async function rotateSecrets(
  fleet: Fleet,
  described: Described,
  begun: Record<string, string> | undefined,
  note: (values: Record<string, string>) => void,
): Promise<void> {
  const { site } = described;
  const number = Number(innerUserOf(site.folder).split("-")[1] ?? 1) + 1;
  const { hasUser, ...secrets } = begun ?? {
    "inner.user": `inner-${number}\n`,
    "inner.secret": newPassword(),
    "admin.secret": newPassword(),
    "password.key": newPasswordKey() + readFileSync(join(site.folder, SECRETS, "password.key"), "utf8"),
  } as Record<string, string>;
  if (!hasUser) {
    const user = {
      username: secrets["inner.user"].trim(),
      password: secrets["inner.secret"].trim(),
      userType: "Super" as const,
    };
    await asAdministrator(site, async (cluster) => {
      const rollout = rolloutOn(fleet, site, cluster, {});
      await rollout.untilWhole();
      note(secrets);
      await rollout.running.withRetries(async () => {
        for (const peer of await userKeepers(rollout.running)) await writeUsers(peer, new Map([[user, []]]));
      });
    });
    note({ ...secrets, hasUser: "yes" });
  }
  for (const [name, content] of Object.entries(secrets)) writeSecret(site.folder, name, content);
  await deploy(fleet, described);
}

async function addAuthorities(fleet: Fleet, described: Described): Promise<void> {
  const { folder, description } = described.site;
  for (const name of AUTHORITY_NAMES.filter((one) => !existsSync(join(folder, SECRETS, `${one}.next.pem`)))) {
    const key = newKey();
    // Some clients find an issuer by its name, so the two must differ.
    const title = `rmq ${description.name} ${name} ${Date.now().toString(36)}`;
    writeSecret(folder, `${name}.next.key`, key);
    writeSecret(folder, `${name}.next.pem`, await newAuthorityCertificate(title, key));
  }
  await deploy(fleet, described);
}

/** @param step the one that an interrupted run had reached */
async function changeAuthorities(
  fleet: Fleet,
  described: Described,
  step: string | undefined,
  note: (step: string) => void,
): Promise<void> {
  const { folder } = described.site;
  if (step === undefined) {
    // The first run may have been interrupted.
    await addAuthorities(fleet, described);
  }
  if (step !== "drop") {
    note("issue");
    promoteAuthorities(folder);
    await deploy(fleet, described);
  }
  note("drop");
  for (const name of AUTHORITY_NAMES) rmSync(join(folder, SECRETS, `${name}.former.pem`), { force: true });
  await deploy(fleet, described);
}

/** Can be repeated from any point, because an authority's `next.pem` goes last. */
export function promoteAuthorities(folder: string): void {
  const path = (name: string) => join(folder, SECRETS, name);
  for (const name of AUTHORITY_NAMES) {
    const [cert, key] = [readIfPresent(path(`${name}.next.pem`)), readIfPresent(path(`${name}.next.key`))];
    if (cert === undefined) continue;
    const all = [`${name}.former.pem`, `${name}.pem`].flatMap((one) =>
      certificatesIn(readIfPresent(path(one)) ?? "")
    );
    writeSecret(folder, `${name}.former.pem`, [...new Set(all)].filter((one) => one !== cert).join(""));
    if (key !== undefined) writeSecret(folder, `${name}.key`, key);
    writeSecret(folder, `${name}.pem`, cert);
    const ofHosts = readdirSync(path("")).filter((one) =>
      one.endsWith(name === "ca" ? ".server.key" : ".etcd.key")
    );
    for (const one of [...ofHosts, `${name}.next.key`, `${name}.next.pem`]) {
      rmSync(path(one), { force: true });
    }
  }
}
