// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import process from "node:process";
import { root } from "../../../packaging/tools.ts";
import { withDirectory } from "../../unit/config/temp_directory.ts";
import { EXPECTED_SKIPS, testUnless } from "../../harness/skips.ts";
import { shell } from "./user.ts";

/** Both packages contain the published schemas. */
const VALIDATORS = ["check-jsonschema==0.33.0", "kubernetes-validate==1.33.1"];
/** Installing the validators is slow and the manifests rarely change, so this runs on request. */
const notWanted = process.env.RMQ_SCHEMAS !== "1" && EXPECTED_SKIPS.schemas;

testUnless(notWanted)(
  "the Compose files and the Kubernetes objects match their published schemas",
  { timeout: 600_000 },
  () =>
    withDirectory(async (directory) => {
      await shell(
        ["python3", "-m", "pip", "install", "--quiet", "--no-compile", "--target=.", ...VALIDATORS],
        directory,
      );
      const validate = (program: string, ...args: string[]) =>
        shell(
          ["env", `PYTHONPATH=${directory}`, join(directory, "bin", program), ...args],
          join(root, "conf"),
        );
      await validate(
        "check-jsonschema",
        "--builtin-schema=vendor.compose-spec",
        "docker/docker-compose.yml",
        "docker/failover.yml",
      );
      await validate("kubernetes-validate", "--strict", "kubernetes/rmq.yaml", "kubernetes/failover.yaml");
    }),
);
