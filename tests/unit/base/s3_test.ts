// SPDX-License-Identifier: Apache-2.0
/** The S3 client against a service that fails. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MissingObjectError, parseLocation } from "../../../src/base/objects/object_store.ts";
import { openObjectStore } from "../../../src/base/objects/open.ts";
import {
  bucketUrl,
  credentialSourceIn,
  isEndpoint,
  type S3Access,
} from "../../../src/base/objects/s3_access.ts";
import {
  type Fault,
  halfListing,
  type MockReply,
  type MockRequest,
  refusal,
  S3Mock,
} from "../../harness/s3_mock.ts";
import { temporaryDirectory } from "../../harness/store.ts";
import { until } from "../../harness/until.ts";

const open = (mock: S3Mock, given: Partial<S3Access> = {}) =>
  openObjectStore({ bucket: "bucket", prefix: "env=prod" }, mock.access(given));
const CONTENT = Buffer.from("0123456789");
const edited = (from: RegExp, to: string): Fault => (_, honest) => ({
  status: 200,
  body: String(honest().body).replace(from, to),
});
const accessKeyOf = ({ headers }: MockRequest) => /Credential=(\w+)/.exec(headers.authorization ?? "")?.[1];

test("only a complete listing is accepted", () =>
  S3Mock.with(async (mock) => {
    const names = ["1", "2", "3", "4", "5"];
    for (const name of names) mock.objects.set(`env=prod/a/${name}`, CONTENT);
    mock.pageSize = 3;
    const objects = await open(mock);
    const faults: Fault[] = [
      halfListing,
      () => ({ status: 200, body: "" }),
      () => refusal(200, "InternalError"),
      edited(/<Contents>.*?<\/Contents>/, ""),
      edited(/<NextC.*Token>/, ""),
      edited(/<IsTruncated>.*<\/IsTruncated>/, ""),
      edited(/<Key>env/, "<Key>other"),
    ];
    for (const fault of faults) {
      mock.failOnce(fault);
      assert.deepEqual(await objects.list("a"), names);
    }
    assert.deepEqual(await objects.list("a", "4"), ["4"]);
    mock.fault = () => ({ status: 200, body: "<ListAllMyBucketsResult/>" });
    await assert.rejects(objects.list("a"), /no listing; check the endpoint/);
    mock.fault = edited(
      /<IsTruncated>.*(?=<\/List)/,
      "<IsTruncated>true</IsTruncated><NextContinuationToken>z</NextContinuationToken>",
    );
    await assert.rejects(objects.list("a", "none"), /its pages repeat/);
  }));

test("only the service's own word makes an object missing", () =>
  S3Mock.with(async (mock) => {
    const objects = await open(mock);
    await objects.put("a/one", CONTENT);
    await assert.rejects(objects.get("a/none"), MissingObjectError);
    await assert.rejects(objects.get("a/one", { position: 8, bytes: 5 }), MissingObjectError);
    mock.failOnce((_, honest) => ({ ...honest(), body: "2" }), () => ({ status: 200, body: "012" }));
    assert.equal(String(await objects.get("a/one", { position: 2, bytes: 3 })), "234");
    mock.fault = () => ({ status: 404, body: "<html>no such route</html>" });
    await assert.rejects(objects.get("a/one"), (error) => !(error instanceof MissingObjectError));
    await assert.rejects(objects.remove("a/one"), /HTTP 404/);
  }));

test("transient failures are retried until the timeout, and an interruption ends the wait", () =>
  S3Mock.with(async (mock) => {
    const objects = await open(mock);
    mock.failOnce(
      () => refusal(503, "SlowDown"),
      () => refusal(400, "RequestTimeout"),
      () => refusal(500, ""),
    );
    await objects.put("a/one", CONTENT);
    mock.failOnce((_, honest) => ({ ...honest(), breaks: "reset" }));
    assert.deepEqual(await objects.get("a/one"), CONTENT);
    mock.fault = () => refusal(503, "SlowDown");
    await assert.rejects(objects.get("a/one", undefined, 50), /HTTP 503 SlowDown \(\d+ attempts\)/);

    const hasty = await open(mock, { timeoutMs: 200 });
    mock.fault = (_, honest) => ({ ...honest(), breaks: "stall" });
    await assert.rejects(hasty.get("a/one"), /no response in 100 ms/);
    mock.fault = () => "silence";
    await assert.rejects(hasty.list("a"), /no response in 100 ms/);

    const reading = objects.get("a/two");
    await until(() => mock.requests.some(({ url }) => url.pathname.endsWith("two")));
    objects.interrupt();
    await assert.rejects(reading, /cancelled/);
  }));

test("a request that stalls once is repeated", () =>
  S3Mock.with(async (mock) => {
    mock.objects.set("env=prod/a/one", CONTENT);
    mock.failOnce((_, honest) => ({ ...honest(), breaks: "stall" }));
    assert.deepEqual(await (await open(mock, { timeoutMs: 4000 })).get("a/one"), CONTENT);
  }));

test("an error shows the service's explanation and the remedy, and is not retried", () =>
  S3Mock.with(async (mock) => {
    const objects = await open(mock);
    const cases: [MockReply, RegExp][] = [
      [refusal(400, "AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>"), /--region to eu-west-1/],
      [{ status: 301, body: "", headers: { "x-amz-bucket-region": "ap-east-1" } }, /--region to ap-east-1/],
      [
        refusal(403, "RequestTimeTooSkewed", "<ServerTime>12:00</ServerTime>"),
        /time is 12:00.*machine's clock/,
      ],
      [
        refusal(403, "SecondLevelDomainForbidden", "<Message>Use a\nhost.</Message>"),
        /a\\nhost.*--virtual-host/,
      ],
      [
        refusal(403, "SignatureDoesNotMatch", "<CanonicalRequest>hush</CanonicalRequest>"),
        /Match \(check the secret/,
      ],
    ];
    for (const [reply, expected] of cases) {
      mock.fault = () => reply;
      await assert.rejects(objects.list("a"), expected);
    }
    assert.equal(mock.requests.length, cases.length);
  }));

test("endpoints may have a path and prefixes an equals sign; OSS and COS get virtual hosts", () => {
  const urlAt = (endpoint: string, isPathStyle = true) => bucketUrl("b", { endpoint, isPathStyle });
  assert.ok(isEndpoint("https://host/storage/v1/s3/") && !isEndpoint("https://host/s3?x"));
  assert.equal(urlAt("https://host/storage/v1/s3/"), "https://host/storage/v1/s3/b");
  assert.equal(urlAt("https://host:9000", false), "https://b.host:9000");
  for (
    const host of [
      "oss-cn-hangzhou.aliyuncs.com",
      "s3.oss-cn-beijing-internal.aliyuncs.com",
      "cos.ap-guangzhou.myqcloud.com",
    ]
  ) {
    assert.equal(urlAt(`https://${host}`), `https://b.${host}`);
  }
  assert.deepEqual(parseLocation("s3://b/env=prod/a"), { bucket: "b", prefix: "env=prod/a" });
});

test("a credentials file is read again when its keys are refused", () =>
  S3Mock.with(async (mock) => {
    const directory = temporaryDirectory();
    const path = join(directory.path, "credentials");
    const save = (key: string) =>
      writeFileSync(
        path,
        `[default]\naws_access_key_id=other\n[rmq]\r\naws_access_key_id = ${key}\r\naws_secret_access_key = s\r\naws_session_token = ${key}==\r\n`,
      );
    const accept = (key: string): Fault => (request) =>
      accessKeyOf(request) === key && request.headers["x-amz-security-token"] === `${key}==`
        ? undefined
        : refusal(400, "ExpiredToken");
    try {
      const credentials = credentialSourceIn({ AWS_SHARED_CREDENTIALS_FILE: path, AWS_PROFILE: "rmq" })!;
      const objects = await open(mock, { credentials });
      await assert.rejects(objects.list("a"), /can't read credentials from/);
      for (const key of ["first", "second"]) {
        save(key);
        mock.fault = accept(key);
        await objects.put("a/one", CONTENT);
      }
      mock.fault = accept("third");
      await assert.rejects(objects.list("a"), /ExpiredToken \(renew the credentials\)/);
    } finally {
      directory.remove();
    }
  }));

test("a web identity is exchanged at the configured endpoint only, and renewed before it expires", () =>
  S3Mock.with(async (mock) => {
    const directory = temporaryDirectory();
    const tokenPath = join(directory.path, "token");
    const env = { AWS_WEB_IDENTITY_TOKEN_FILE: tokenPath, AWS_ROLE_ARN: "arn:role" };
    assert.equal(credentialSourceIn(env), undefined);
    let lifeMs = 0;
    mock.fault = ({ method, body }) => {
      if (method !== "POST") return undefined;
      const token = new URLSearchParams(String(body)).get("WebIdentityToken");
      if (token === "bad") {
        return {
          status: 400,
          body: "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>",
        };
      }
      const fields =
        `<AccessKeyId>${token}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>` +
        `<Expiration>${new Date(Date.now() + lifeMs).toISOString()}</Expiration>`;
      const result =
        `<AssumeRoleWithWebIdentityResult><Credentials>${fields}</Credentials></AssumeRoleWithWebIdentityResult>`;
      return {
        status: 200,
        body: `<AssumeRoleWithWebIdentityResponse>${result}</AssumeRoleWithWebIdentityResponse>`,
      };
    };
    try {
      const credentials = credentialSourceIn({ ...env, AWS_ENDPOINT_URL_STS: `${mock.endpoint}/sts` })!;
      const objects = await open(mock, { credentials });
      const keyWith = async (token: string) => {
        writeFileSync(tokenPath, `${token}\n`);
        await objects.list("a");
        return accessKeyOf(mock.requests.at(-1)!);
      };
      await assert.rejects(keyWith("bad"), /no credentials for arn:role: HTTP 400 InvalidIdentityToken/);
      assert.equal(await keyWith("first"), "first");
      lifeMs = 3_600_000;
      assert.equal(await keyWith("second"), "second");
      assert.equal(await keyWith("third"), "second");
    } finally {
      directory.remove();
    }
  }));
