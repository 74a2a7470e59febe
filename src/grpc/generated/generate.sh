#!/bin/sh
# Regenerates the *_pb.ts files here from the .proto files (Apache-2.0) that the official packages ship.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --prefix . --ignore-scripts @bufbuild/buf@1.76.0 @bufbuild/protoc-gen-es@2.17.0 \
  rocketmq-client-nodejs@1.0.8 @grpc/reflection@1 grpc-health-check@2
mkdir -p proto/apache/rocketmq/v2 proto/grpc/reflection
cp node_modules/rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition.proto \
  node_modules/rocketmq-client-nodejs/proto/apache/rocketmq/v2/service.proto proto/apache/rocketmq/v2
cp -r node_modules/@grpc/reflection/build/proto/grpc/reflection/v1 proto/grpc/reflection
cp -r node_modules/grpc-health-check/proto/health proto/grpc
npx buf generate proto --template \
  '{"version":"v2","plugins":[{"local":"protoc-gen-es","out":"out","opt":"target=ts,import_extension=ts"}]}'
for file in $(find out -name '*_pb.ts'); do
  # The doc comments are three quarters of the output; the .proto files are the reference.
  {
    echo '// SPDX-License-Identifier: Apache-2.0'
    echo '// deno-lint-ignore-file'
    grep -vE '^ *(/\*\*|\*|/\* eslint|$)' "$file"
  } >"$here/${file##*/}"
done
cd "$here" && deno fmt --quiet .
