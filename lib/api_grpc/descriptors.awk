# Translates .proto files into the tables of descriptors.h, so that the build does not need protoc:
#
#     awk -f descriptors.awk name=NAME [package=PACKAGE] FILE ...
#
# NAME is the name under which clients get the file, and PACKAGE replaces the package that it declares.
#
# It reads proto3 with services, messages, enums, oneofs, and optional and repeated fields. Anything else, such as an
# import, an option or a map, is an error. The tests compare the result with protoc's, byte for byte.
#
# Encoded data is a string with five characters for each byte, such as "0x0a,". The numbers that are passed to
# put_number, put_bytes and put_text are those of the fields in google/protobuf/descriptor.proto.

BEGIN {
    for (i = 32; i < 127; i++)
        code[sprintf("%c", i)] = i
    # The position in this list is the value of FieldDescriptorProto.Type.
    count = split("double float int64 uint64 int32 fixed64 fixed32 bool string - - bytes uint32 - " \
                  "sfixed32 sfixed64 sint32 sint64", types, " ")
    for (i = 1; i <= count; i++)
        scalar[types[i]] = i
    TYPE_MESSAGE = 11; TYPE_ENUM = 14; LABEL_SINGLE = 1; LABEL_REPEATED = 3
    NAME = "^[A-Za-z_][A-Za-z0-9_]*$"; DOTTED = "^[.]?[A-Za-z_][A-Za-z0-9_.]*$"
}

# ---- tokens

FNR == 1 {
    first[++files] = tokens + 1
    file_name[files] = name
    file_package[files] = package
    package = ""
}

{
    sub(/\/\/.*/, "")
    gsub(/[^A-Za-z0-9_."]/, " & ")
    gsub(/\r/, "")
    for (i = 1; i <= NF; i++) {
        token[++tokens] = $i
        place[tokens] = FILENAME ":" FNR
    }
    last[files] = tokens
}

function peek() {
    return at <= last[file] ? token[at] : ""
}

function fail(text) {
    print place[at <= last[file] ? at : last[file]] ": " text " (see lib/api_grpc/descriptors.awk)" | "cat >&2"
    exit 1
}

function accept(word) {
    return peek() == word && at++
}

function expect(word) {
    if (!accept(word))
        fail("expected '" word "', but found '" peek() "'")
}

function take(pattern, what) {
    if (peek() !~ pattern)
        fail("expected " what ", but found '" peek() "'")
    return token[at++]
}

# Reads the end of a field or of an enum's value, and returns its number.
function take_number(    number) {
    expect("=")
    number = take("^(0|[1-9][0-9]*)$", "a decimal number") + 0
    expect(";")
    return number
}

# ---- encoding

function varint(number,    out) {
    for (; number >= 128; number = int(number / 128))
        out = out sprintf("0x%02x,", number % 128 + 128)
    return out sprintf("0x%02x,", number)
}

function put_number(field, number) {
    return varint(field * 8) varint(number)
}

function put_bytes(field, bytes) {
    return varint(field * 8 + 2) varint(length(bytes) / 5) bytes
}

function put_text(field, text,    i, bytes) {
    for (i = 1; i <= length(text); i++)
        bytes = bytes varint(code[substr(text, i, 1)])
    return put_bytes(field, bytes)
}

# ---- names. A type may be used before its declaration, so the first of two passes only collects the symbols.

function declare(scope, word, what) {
    if (pass == 2)
        return word
    if ((scope "." word) in kind)
        fail(scope "." word " is declared twice")
    kind[scope "." word] = what
    symbols = symbols "    {\"" scope "." word "\", DESCRIPTOR_" what ", &descriptor_files[" (file - 1) "]},\n"
    return word
}

function take_name(scope, what) {
    return declare(scope, take(NAME, "a name"), what)
}

function is_type(full) {
    return (full in kind) && (kind[full] == "MESSAGE" || kind[full] == "ENUM")
}

# Returns the full name of a type, which is looked up from the innermost scope outwards.
function resolve(scope, type,    full) {
    if (pass == 1)
        return ""
    full = type
    if (sub(/^[.]/, "", full))
        scope = ""
    for (; scope != ""; sub(/[.]?[^.]+$/, "", scope))
        if (is_type(scope "." type))
            return scope "." type
    if (!is_type(full))
        fail("there is no type " type)
    return full
}

function json_name(word,    parts, count, i, out) {
    count = split(word, parts, "_")
    out = parts[1]
    for (i = 2; i <= count; i++)
        out = out toupper(substr(parts[i], 1, 1)) substr(parts[i], 2)
    return out
}

# ---- declarations. Each function returns the encoded descriptor.

# `oneof` is the position of the field's oneof in its message, or -1. Sets field_name.
function parse_field(scope, label, oneof,    type, out) {
    type = take(DOTTED, "a type")
    field_name = take_name(scope, "MEMBER")
    out = put_text(1, field_name) put_number(3, take_number()) put_number(4, label)
    if (type in scalar) {
        out = out put_number(5, scalar[type])
    } else if ((type = resolve(scope, type)) != "") {
        out = out put_number(5, kind[type] == "ENUM" ? TYPE_ENUM : TYPE_MESSAGE) put_text(6, "." type)
    }
    return out (oneof >= 0 ? put_number(9, oneof) : "") put_text(10, json_name(field_name))
}

# The values of an enum belong to the scope that encloses it.
function parse_enum(scope,    out, value) {
    out = put_text(1, take_name(scope, "ENUM"))
    expect("{")
    while (!accept("}")) {
        value = put_text(1, take_name(scope, "MEMBER"))
        out = out put_bytes(2, value put_number(2, take_number()))
    }
    return out
}

# Each optional field gets a oneof of its own, and those follow the declared ones.
function parse_message(scope,    word, fields, messages, enums, oneofs, oneof_count, implied, implied_count) {
    word = take_name(scope, "MESSAGE")
    scope = scope "." word
    expect("{")
    while (!accept("}")) {
        if (accept("message")) {
            messages = messages put_bytes(3, parse_message(scope))
        } else if (accept("enum")) {
            enums = enums put_bytes(4, parse_enum(scope))
        } else if (accept("oneof")) {
            oneofs = oneofs put_bytes(8, put_text(1, take_name(scope, "MEMBER")))
            expect("{")
            while (!accept("}"))
                fields = fields put_bytes(2, parse_field(scope, LABEL_SINGLE, oneof_count + 0))
            oneof_count++
        } else if (accept("optional")) {
            fields = fields put_bytes(2, parse_field(scope, LABEL_SINGLE, declared_oneofs[scope] + implied_count++) \
                                         put_number(17, 1))
            implied = implied put_bytes(8, put_text(1, "_" field_name))
        } else {
            fields = fields put_bytes(2, parse_field(scope, accept("repeated") ? LABEL_REPEATED : LABEL_SINGLE, -1))
        }
    }
    declared_oneofs[scope] = oneof_count
    return put_text(1, word) fields messages enums oneofs implied
}

# Reads the request or the response of a method, and adds its flag to `streaming` if it is a stream.
function parse_side(scope, type_field, stream_field,    type) {
    expect("(")
    if (accept("stream"))
        streaming = streaming put_number(stream_field, 1)
    type = resolve(scope, take(DOTTED, "a type"))
    expect(")")
    return put_text(type_field, "." type)
}

function parse_service(scope,    word, out, method) {
    word = take_name(scope, "SERVICE")
    expect("{")
    while (!accept("}")) {
        expect("rpc")
        streaming = ""
        method = put_text(1, take_name(scope "." word, "MEMBER"))
        method = method parse_side(scope, 2, 5)
        expect("returns")
        method = method parse_side(scope, 3, 6)
        expect(";")
        out = out put_bytes(2, method streaming)
    }
    return put_text(1, word) out
}

function parse_file(    scope, messages, enums, services) {
    at = first[file]
    expect("syntax"); expect("="); expect("\"proto3\""); expect(";")
    expect("package"); scope = take(DOTTED, "a name"); expect(";")
    if (file_package[file] != "")
        scope = file_package[file]
    while (peek() != "") {
        if (accept("message"))
            messages = messages put_bytes(4, parse_message(scope))
        else if (accept("enum"))
            enums = enums put_bytes(5, parse_enum(scope))
        else if (accept("service"))
            services = services put_bytes(6, parse_service(scope))
        else
            fail("expected a message, an enum or a service, but found '" peek() "'")
    }
    return put_text(1, file_name[file]) put_text(2, scope) messages enums services put_text(12, "proto3")
}

END {
    for (pass = 1; pass <= 2; pass++)
        for (file = 1; file <= files; file++)
            encoded[file] = parse_file()
    print "/* Generated by lib/api_grpc/descriptors.awk. */\n#include \"lib/api_grpc/descriptors.h\"\n"
    for (file = 1; file <= files; file++) {
        print "static const uint8_t file" file "[] = {"
        for (i = 1; i <= length(encoded[file]); i += 80)
            print "    " substr(encoded[file], i, 80)
        print "};"
        rows = rows "    {\"" file_name[file] "\", {file" file ", sizeof(file" file ")}},\n"
    }
    print "const struct descriptor_file descriptor_files[] = {\n" rows "    {.name = NULL}};"
    print "const struct descriptor_symbol descriptor_symbols[] = {\n" symbols "    {.name = NULL}};"
}
