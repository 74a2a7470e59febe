// SPDX-License-Identifier: Apache-2.0
/** Where an S3 service is, and where its credentials come from. No metadata service is ever asked. */

export interface S3Access {
  readonly endpoint: string;
  readonly region: string;
  readonly credentials: CredentialSource;
  /** Whether the bucket goes into the path instead of the host name, if the service allows that. */
  readonly isPathStyle: boolean;
  /** How long a request is retried while it fails or gets no response. */
  readonly timeoutMs: number;
}

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
  readonly sessionToken?: string | undefined;
}

/** A profile in a file with the format of `~/.aws/credentials`. */
export interface CredentialsFile {
  readonly path: string;
  readonly profile: string;
}

/** A token that a security token service exchanges for temporary credentials. */
export interface WebIdentity {
  readonly tokenPath: string;
  readonly roleArn: string;
  readonly sessionName: string;
  readonly endpoint: string;
}

export type CredentialSource = Credentials | CredentialsFile | WebIdentity;

export const ENDPOINT_FORM = "http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]";

export function isEndpoint(text: string): boolean {
  return /^https?:\/\/[^/@?#\s]+(\/[\w.~=-]+)*\/?$/.test(text) && URL.canParse(text);
}

export const CREDENTIAL_VARIABLES = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
  "or AWS_SHARED_CREDENTIALS_FILE, or AWS_WEB_IDENTITY_TOKEN_FILE with AWS_ROLE_ARN and AWS_ENDPOINT_URL_STS";

/** The first source that the environment names completely. */
export function credentialSourceIn(
  env: Readonly<Record<string, string | undefined>>,
): CredentialSource | undefined {
  const { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey } = env;
  if (accessKey && secretKey) return { accessKey, secretKey, sessionToken: env.AWS_SESSION_TOKEN };
  const path = env.AWS_SHARED_CREDENTIALS_FILE;
  if (path) return { path, profile: env.AWS_PROFILE || "default" };
  const { AWS_WEB_IDENTITY_TOKEN_FILE: tokenPath, AWS_ROLE_ARN: roleArn } = env;
  const endpoint = env.AWS_ENDPOINT_URL_STS ?? "";
  if (!tokenPath || !roleArn || !isEndpoint(endpoint)) return undefined;
  return { tokenPath, roleArn, sessionName: env.AWS_ROLE_SESSION_NAME || "rmq", endpoint };
}

/** The regional endpoints of Aliyun OSS and Tencent COS, which refuse a bucket in the path. */
const VIRTUAL_HOSTS_ONLY = [
  /^(s3\.)?oss-[\w-]+\.aliyuncs\.com$/,
  /^cos(-internal)?\.[\w-]+\.(myqcloud\.com|tencentcos\.cn)$/,
];

/** The URL has no final slash. */
export function bucketUrl(bucket: string, access: Pick<S3Access, "endpoint" | "isPathStyle">): string {
  const { protocol, host, hostname, pathname } = new URL(access.endpoint);
  const path = pathname.replace(/\/$/, "");
  const isPathStyle = access.isPathStyle && !VIRTUAL_HOSTS_ONLY.some((pattern) => pattern.test(hostname));
  return isPathStyle ? `${protocol}//${host}${path}/${bucket}` : `${protocol}//${bucket}.${host}${path}`;
}
