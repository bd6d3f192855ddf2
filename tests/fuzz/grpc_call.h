/* The frames of one call. nghttp2 is not instrumented, so the fuzzer does not find its way to a
 * valid call by itself. */
#ifndef RAFTKV_TESTS_FUZZ_GRPC_CALL_H
#define RAFTKV_TESTS_FUZZ_GRPC_CALL_H

#define GRPC_HEADERS_FRAME                                                                         \
    "\0\0\x32\1\4\0\0\0\1\x83\x86\1\1n\4\7/S/Call\0\14grpc-timeout\0029S\x0f\x10\20application/"   \
    "grpc"
#define GRPC_CALL(frame_len, message_len, message)                                                 \
    GRPC_HEADERS_FRAME "\0\0" frame_len "\0\1\0\0\0\1\0\0\0\0" message_len message
/* Three messages of one byte in two frames, after one header of metadata. The first makes the fuzzer's
 * handler hold the call. */
#define GRPC_STREAM(last)                                                                          \
    "\0\0\x25\1\4\0\0\0\1\x83\x86\1\1n\4\4/S/C\0\1m\3yes\x0f\x10\20application/grpc"               \
    "\0\0\x09\0\0\0\0\0\1\0\0\0\0\1h\0\0\0"                                                        \
    "\0\0\x09\0\1\0\0\0\1\0\1x\0\0\0\0\1" last
/* A call with one compressed message, "x". */
#define GRPC_GZIP_X "\x1f\x8b\x08\0\0\0\0\0\0\3\xab\0\0\x83\x16\xdc\x8c\1\0\0\0"
#define GRPC_COMPRESSED                                                                            \
    "\0\0\x32\1\4\0\0\0\1\x83\x86\1\1n\4\4/S/C\0\15grpc-encoding\4gzip\x0f\x10\20application/grpc" \
    "\0\0\x1a\0\1\0\0\0\1\1\0\0\0\x15" GRPC_GZIP_X

#endif
