// SPDX-License-Identifier: Apache-2.0
/** What `rmq store backup`, `backups` and `restore` share. */
import process from "node:process";
import { LOCATION_FORMS, parseLocation } from "../../base/objects/object_store.ts";
import { openObjectStore } from "../../base/objects/open.ts";
import {
  CREDENTIAL_VARIABLES,
  credentialSourceIn,
  ENDPOINT_FORM,
  isEndpoint,
  type S3Access,
} from "../../base/objects/s3_access.ts";
import { parseDuration } from "../../base/text/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { Manifest } from "../../store/backup/manifest.ts";
import { Repository } from "../../store/backup/repository.ts";
import type { Given, Option } from "../command/args.ts";
import type { Surroundings } from "../command/command.ts";
import { Progress } from "./progress.ts";

const DEFAULT_TIMEOUT = "2m";
const MAX_TIMEOUT_MS = 86_400_000;
const STOPPED = "stopped; run the same command to continue.";

export const locationOptions = {
  endpoint: { value: "URL", help: "The S3 endpoint; default: AWS_ENDPOINT_URL" },
  region: { value: "NAME", help: "The S3 region; default: AWS_REGION, or us-east-1" },
  "virtual-host": { help: "Address the bucket as BUCKET.HOST instead of HOST/BUCKET" },
  timeout: {
    value: "DURATION",
    help: `How long a failing S3 request is retried; default: ${DEFAULT_TIMEOUT}`,
  },
} as const satisfies Record<string, Option>;

export const LOCATION_HELP =
  `LOCATION is an existing directory or s3://BUCKET/PREFIX, one for each broker. S3 credentials
come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a file or a web identity;
docs/operate/backup.md shows examples.
`;

/** Runs `work` on the backups at a location. @throws UsageError */
export async function withRepository<T>(
  text: string | undefined,
  given: Given<typeof locationOptions>,
  { stopRequested }: Pick<Surroundings, "stopRequested">,
  work: (repository: Repository) => Promise<T>,
): Promise<T> {
  if (text === undefined) throw new UsageError("the location of the backups is missing.");
  const location = parseLocation(text);
  if (location === undefined) throw new UsageError(`the location must be ${LOCATION_FORMS}.`);
  const objects = await openObjectStore(location, "bucket" in location ? accessOf(given) : undefined);
  let isStopped = false;
  void stopRequested.then(() => {
    isStopped = true;
    objects.interrupt();
  });
  try {
    return await work(new Repository(objects));
  } catch (cause) {
    throw isStopped ? new Error(STOPPED, { cause }) : cause;
  } finally {
    objects.close();
  }
}

function accessOf(given: Given<typeof locationOptions>): S3Access {
  const { AWS_ENDPOINT_URL, AWS_REGION } = process.env;
  const endpoint = given.endpoint ?? AWS_ENDPOINT_URL ?? "";
  if (!isEndpoint(endpoint)) {
    throw new UsageError(`S3 needs --endpoint or AWS_ENDPOINT_URL, as ${ENDPOINT_FORM}.`);
  }
  const credentials = credentialSourceIn(process.env);
  if (credentials === undefined) throw new UsageError(`S3 needs ${CREDENTIAL_VARIABLES}.`);
  const timeoutMs = parseDuration(given.timeout ?? DEFAULT_TIMEOUT);
  if (!timeoutMs || timeoutMs > MAX_TIMEOUT_MS) {
    throw new UsageError(`--timeout takes a duration such as 30s, up to 1d, not ${given.timeout}.`);
  }
  const region = given.region ?? (AWS_REGION || "us-east-1");
  return { endpoint, region, credentials, timeoutMs, isPathStyle: !given["virtual-host"] };
}

/** Shows the progress that `work` reports; the report throws once the user has asked to stop. */
export async function withProgress<T>(
  what: string,
  surroundings: Surroundings,
  work: (onProgress: (doneBytes: number, totalBytes: number) => void) => Promise<T>,
): Promise<T> {
  const progress = new Progress(what, surroundings);
  return await work((doneBytes, totalBytes) => {
    if (!progress.report(doneBytes, totalBytes)) {
      throw new Error(STOPPED);
    }
  }).finally(() => progress.end());
}

/** A backup as `--json` shows it. */
export function backupFacts({ id, timeMs, source, epoch, log, logEnd, lastMs }: Manifest) {
  const [firstMessageMs, lastMessageMs] = log.length === 0 ? [null, null] : [log[0].firstMs, lastMs];
  return {
    id,
    timeMs,
    source,
    epoch: epoch ?? null,
    logStart: log[0]?.start ?? logEnd,
    logEnd,
    firstMessageMs,
    lastMessageMs,
  };
}
