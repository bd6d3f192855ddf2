#include "lib/archive/keys.h"

#include <bsd/sys/endian.h>
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/hash.h"
#include "lib/base/text_file.h"

enum { KEY_FILE_BYTES = 1 << 20, WORD_DIGITS = 16, SECRET_DIGITS = 2 * SECRET_KEY_BYTES };

static void derive_id(struct archive_key *key)
{
    static const char label[] = "raftkv archive key id";
    uint8_t hash[SECRET_HASH_BYTES];
    secret_keyed_hash(key->secret, label, sizeof(label) - 1, hash);
    key->id = be32dec(hash) | 1;
}

static size_t format_key(const struct archive_key *key, char out[ARCHIVE_KEY_TEXT_BYTES])
{
    size_t len = (size_t)snprintf(out, ARCHIVE_KEY_TEXT_BYTES, "rkva_%08" PRIx32 "_", key->id);
    for (size_t i = 0; i < SECRET_KEY_BYTES; i += sizeof(uint64_t), len += WORD_DIGITS)
        hex64(be64dec(key->secret + i), out + len);
    return len;
}

void archive_key_generate(char out[ARCHIVE_KEY_TEXT_BYTES])
{
    struct archive_key key;
    secret_random(key.secret, sizeof(key.secret));
    derive_id(&key);
    format_key(&key, out);
    secret_wipe(&key, sizeof(key));
}

/* The id in the text serves as its checksum, so a mistyped key is refused. */
static bool parse_key(struct slice line, struct archive_key *key)
{
    char text[ARCHIVE_KEY_TEXT_BYTES];
    bool valid = line.len > SECRET_DIGITS;
    for (size_t i = 0; valid && i < SECRET_DIGITS; i++)
        text[i] = (char)tolower(line.data[line.len - SECRET_DIGITS + i]);
    for (size_t i = 0; valid && i < SECRET_DIGITS; i += WORD_DIGITS) {
        uint64_t word = 0;
        valid = hex64_parse(text + i, WORD_DIGITS, &word) == 0;
        be64enc(key->secret + i / 2, word);
    }
    if (valid)
        derive_id(key);
    valid = valid && format_key(key, text) == line.len &&
            strncasecmp(text, (const char *)line.data, line.len) == 0;
    secret_wipe(text, sizeof(text));
    return valid;
}

/* Removes the first line from `text`, and returns it without its comment and the white space around it. */
static struct slice next_line(struct slice *text)
{
    const uint8_t *newline = memchr(text->data, '\n', text->len);
    struct slice line = {text->data, newline ? (size_t)(newline - text->data) + 1 : text->len};
    const uint8_t *comment = memchr(line.data, '#', line.len);
    *text = slice_of(text->data + line.len, text->len - line.len);
    if (comment)
        line.len = (size_t)(comment - line.data);
    while (line.len > 0 && isspace(line.data[line.len - 1]))
        line.len--;
    while (line.len > 0 && isspace(line.data[0]))
        line = slice_of(line.data + 1, line.len - 1);
    return line;
}

int archive_keys_parse(struct slice text, struct archive_keys *out, struct err *err)
{
    out->count = 0;
    for (size_t number = 1; text.len > 0; number++) {
        const struct slice line = next_line(&text);
        if (line.len == 0)
            continue;
        if (out->count == ARCHIVE_KEYS_MAX)
            return err_set(err, ERR_USAGE, "it has more than %d keys", ARCHIVE_KEYS_MAX);
        if (!parse_key(line, &out->list[out->count++]))
            return err_set(err, ERR_USAGE,
                           "line %zu is mistyped, or is not a key from 'raftkv-ctl archive key'",
                           number);
    }
    if (out->count == 0)
        return err_set(err, ERR_USAGE, "it has no key; 'raftkv-ctl archive key' prints a new one");
    return 0;
}

int archive_keys_read(const char *path, struct archive_keys *out, struct err *err)
{
    struct buf text;
    out->count = 1;
    out->list[0] = (struct archive_key){};
    if (!path)
        return 0;
    if (strcasestr(path, "rkva_") && strlen(path) > SECRET_DIGITS && !text_file_filled(path))
        return err_set(err, ERR_USAGE, "--archive-key takes the name of a file, and not the key");
    int code = text_file_whole(path, KEY_FILE_BYTES, &text, err);
    if (code == 0 && (code = archive_keys_parse(slice_of(text.data, text.len), out, err)) != 0)
        err_prefix(err, "%s", path);
    if (text.data)
        secret_wipe(text.data, text.len);
    buf_release(&text);
    return code;
}

const struct archive_key *archive_keys_find(const struct archive_keys *keys, uint32_t id)
{
    for (size_t i = 0; i < keys->count; i++)
        if (keys->list[i].id == id)
            return &keys->list[i];
    return nullptr;
}
