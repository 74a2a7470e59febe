// SPDX-License-Identifier: Apache-2.0
/** Server reflection, for tools such as `grpcurl`. It shows only the public schemas and needs no credentials. */
import { createRegistry, type DescFile, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import type { Method, Methods } from "./call.ts";
import { Health } from "./generated/health_pb.ts";
import {
  ServerReflection,
  type ServerReflectionRequest,
  ServerReflectionRequestSchema,
  ServerReflectionResponseSchema,
} from "./generated/reflection_pb.ts";
import { MessagingService } from "./generated/service_pb.ts";
import { GrpcError, GrpcStatus } from "./grpc_error.ts";
import { decode, encode } from "./wire/codec.ts";

type Answer = NonNullable<MessageInitShape<typeof ServerReflectionResponseSchema>["messageResponse"]>;

const SERVICES = [MessagingService, Health, ServerReflection];
const FILES = SERVICES.flatMap(({ file }) => withImports(file));
const registry = createRegistry(...FILES);
const descriptors = new Map<DescFile, Uint8Array>();
/** Small requests have large responses, so a client that does not read them is stopped early. */
const MAX_UNSENT_BYTES = 4 << 20;

export function reflectionMethods(): Methods {
  const method: Method = {
    label: "reflection",
    isClientStream: true,
    serve(call, bytes) {
      if (call.peer.unsentBytes() > MAX_UNSENT_BYTES) {
        throw new GrpcError("RESOURCE_EXHAUSTED", "too many unread responses");
      }
      const originalRequest = decode(ServerReflectionRequestSchema, bytes);
      call.send(
        encode(ServerReflectionResponseSchema, { originalRequest, messageResponse: answer(originalRequest) }),
      );
    },
  };
  // The two versions have the same messages.
  return ["v1", "v1alpha"].map((
    version,
  ) => [`/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`, method]);
}

function answer({ messageRequest: request }: ServerReflectionRequest): Answer {
  switch (request.case) {
    case "listServices":
      return {
        case: "listServicesResponse",
        value: { service: SERVICES.map(({ typeName }) => ({ name: typeName })) },
      };
    case "fileByFilename":
      return fileAnswer(FILES.find(({ proto }) => proto.name === request.value));
    case "fileContainingSymbol": {
      // Methods and fields are found through their parent.
      const parent = request.value.slice(0, request.value.lastIndexOf("."));
      return fileAnswer((registry.get(request.value) ?? registry.get(parent))?.file);
    }
    case "allExtensionNumbersOfType":
      return { case: "allExtensionNumbersResponse", value: { baseTypeName: request.value } };
    default:
      return fileAnswer(undefined);
  }
}

function fileAnswer(file: DescFile | undefined): Answer {
  return file === undefined
    ? { case: "errorResponse", value: { errorCode: GrpcStatus.NOT_FOUND, errorMessage: "not found" } }
    : { case: "fileDescriptorResponse", value: { fileDescriptorProto: withImports(file).map(descriptorOf) } };
}

function descriptorOf(file: DescFile): Uint8Array {
  if (!descriptors.has(file)) descriptors.set(file, toBinary(FileDescriptorProtoSchema, file.proto));
  return descriptors.get(file)!;
}

function withImports(file: DescFile): DescFile[] {
  return [...new Set([file, ...file.dependencies.flatMap(withImports)])];
}
