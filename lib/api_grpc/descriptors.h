/* What server reflection knows: protoc's descriptions of the .proto files of this directory. */
#ifndef RAFTKV_API_GRPC_DESCRIPTORS_H
#define RAFTKV_API_GRPC_DESCRIPTORS_H

#include "lib/base/buf.h"

/* A google.protobuf.FileDescriptorSet, whose files import no others. descriptors.mk generates it. */
extern const struct slice descriptor_set;

enum descriptor_kind {
    DESCRIPTOR_FILE,
    DESCRIPTOR_SERVICE,
    DESCRIPTOR_MESSAGE,
    DESCRIPTOR_ENUM,
    DESCRIPTOR_MEMBER, /* a method, a field, a oneof, or a value of an enum */
};

struct descriptor_symbol {
    const char *name; /* a file's path, or a fully qualified name without a leading dot */
    enum descriptor_kind kind;
    struct slice file; /* the encoded FileDescriptorProto that declares it */
};

/* Returns all files and symbols, followed by a row whose name is NULL. */
const struct descriptor_symbol *descriptor_symbols(void);

#endif
