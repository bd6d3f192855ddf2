/* What server reflection knows. The build generates these tables from the .proto files of this
 * directory; see descriptors.mk. Each ends with a row whose name is NULL. */
#ifndef RAFTKV_API_GRPC_DESCRIPTORS_H
#define RAFTKV_API_GRPC_DESCRIPTORS_H

#include "lib/base/buf.h"

struct descriptor_file {
    const char *name;
    struct slice encoded; /* a google.protobuf.FileDescriptorProto, which imports no other */
};

enum descriptor_kind {
    DESCRIPTOR_SERVICE,
    DESCRIPTOR_MESSAGE,
    DESCRIPTOR_ENUM,
    DESCRIPTOR_MEMBER, /* a method, a field, a oneof, or a value of an enum */
};

struct descriptor_symbol {
    const char *name; /* fully qualified, without a leading dot */
    enum descriptor_kind kind;
    const struct descriptor_file *file;
};

extern const struct descriptor_file descriptor_files[];
extern const struct descriptor_symbol descriptor_symbols[];

#endif
