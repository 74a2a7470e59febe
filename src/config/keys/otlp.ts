// SPDX-License-Identifier: Apache-2.0
/** Metrics that are pushed. Target and headers are checked only if this exporter is chosen. */
import { key, type ValuesOf } from "../key.ts";
import { count, flag, long, text } from "../kinds.ts";

export const otlpKeys = {
  metricsGrpcExporterTarget: key(text("[http[s]://]host:port"), "")
    .doc("The collector for OTLP_GRPC. TLS is used unless the address starts with http://."),
  metricsGrpcExporterHeader: key(text("key:value,…"), "", { secret: true })
    .doc("Headers of each push, such as a token."),
  metricsGrpcExporterTrustCertPath: key(text("path"), "")
    .doc("PEM file of the authorities that sign the collector's certificate; empty: the public ones."),
  metricGrpcExporterTimeOutInMills: key(long("ms"), 3000).doc("How long a push waits for each response."),
  metricGrpcExporterIntervalInMills: key(long("ms"), 60000)
    .doc("How often metrics are pushed; at most once a second."),
  metricsExportBatchMaxDataPoints: key(count(), 1000).doc("Maximum data points per request; 0: no limit."),
  metricsInDelta: key(flag(), false).doc("Push counters and histograms as deltas instead of totals."),
};

type Values = ValuesOf<typeof otlpKeys> & { readonly metricsExporterType: string };

const MIN_INTERVAL_MS = 1000;
/** `grpc-timeout` has at most eight digits. */
const MAX_TIMEOUT_MS = 99_999_999;
const HEADER = /^([\w.-]+)\s*:\s*([ -~]*)$/;

const isChosen = (values: Values) => ["OTLP_GRPC", "1"].includes(values.metricsExporterType);

/** Undefined unless metrics are pushed. */
export function otlpSettings(values: Values) {
  if (!isChosen(values)) return undefined;
  return {
    origin: originOf(values.metricsGrpcExporterTarget)!,
    headers: headersOf(values.metricsGrpcExporterHeader)!,
    trustCertPath: values.metricsGrpcExporterTrustCertPath || undefined,
    timeoutMs: Math.min(values.metricGrpcExporterTimeOutInMills || Infinity, MAX_TIMEOUT_MS),
    intervalMs: Math.max(MIN_INTERVAL_MS, values.metricGrpcExporterIntervalInMills),
    maxPoints: values.metricsExportBatchMaxDataPoints || Infinity,
    inDelta: values.metricsInDelta,
  };
}

export function otlpContradiction(values: Values) {
  if (!isChosen(values)) return undefined;
  if (originOf(values.metricsGrpcExporterTarget) === undefined) {
    const reason = "OTLP_GRPC needs the collector's host:port, or http://host:port without TLS";
    return { key: "metricsGrpcExporterTarget", reason };
  }
  if (headersOf(values.metricsGrpcExporterHeader) !== undefined) return undefined;
  return {
    key: "metricsGrpcExporterHeader",
    reason: "expected name:value items in ASCII, separated by commas",
  };
}

function originOf(target: string): string | undefined {
  const address = target.includes("://") ? target : `https://${target}`;
  if (!/^https?:\/\/[^/@?#]+\/?$/.test(address) || !URL.canParse(address)) return undefined;
  return new URL(address).origin;
}

function headersOf(list: string): Record<string, string> | undefined {
  const items = list.split(",").map((item) => item.trim()).filter(Boolean).map((item) => HEADER.exec(item));
  if (!items.every((item) => item !== null)) return undefined;
  return Object.fromEntries(items.map(([, name, value]) => [name.toLowerCase(), value]));
}
