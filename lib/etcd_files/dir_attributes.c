/* Gathers the names and client URLs of etcd's members. */
#include "lib/etcd_files/dir_attributes.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/json_text.h"
#include "lib/kv/command.h"

enum { NOTES_MAX = 1024 }; /* the WAL also has those of members that were removed */

struct note {
    uint64_t index;
    struct etcd_dir_member member; /* with only its id, name and client URLs */
};

void dir_attributes_init(struct dir_attributes *a)
{
    buf_init(&a->notes, NOTES_MAX * sizeof(struct note));
}

void dir_attributes_release(struct dir_attributes *a)
{
    buf_release(&a->notes);
}

static struct note *find(const struct dir_attributes *a, uint64_t id)
{
    struct note *notes = (void *)a->notes.data;
    for (size_t i = 0; i < a->notes.len / sizeof(*notes); i++)
        if (notes[i].member.id == id)
            return &notes[i];
    return nullptr;
}

/* A member that has been added but has not yet run has at most a name. */
static bool supersedes(const struct note *note, const struct note *known)
{
    bool has_urls = note->member.client_urls[0], knew_urls = known->member.client_urls[0];
    if (has_urls != knew_urls)
        return has_urls;
    return has_urls ? note->index >= known->index : known->member.name[0] == '\0';
}

static void keep(struct dir_attributes *a, const struct note *note)
{
    struct note *known = find(a, note->member.id);
    if (!known)
        buf_append(&a->notes, note, sizeof(*note));
    else if (supersedes(note, known))
        *known = *note;
}

static void add_client_url(struct etcd_dir_member *m, struct slice url)
{
    size_t len = strlen(m->client_urls);
    if (url.len > 0 && len + 1 + url.len < sizeof(m->client_urls) &&
        !memchr(url.data, ',', url.len))
        snprintf(m->client_urls + len, sizeof(m->client_urls) - len, "%s%.*s", len > 0 ? "," : "",
                 (int)url.len, (const char *)url.data);
}

static void set_name(struct etcd_dir_member *m, struct slice name)
{
    snprintf(m->name, sizeof(m->name), "%.*s",
             (int)(name.len < ETCD_DIR_NAME_BYTES ? name.len : ETCD_DIR_NAME_BYTES),
             name.len > 0 ? (const char *)name.data : "");
}

/* ---- as JSON ---- */

static bool take_client_url(void *member, struct json_text *t)
{
    struct slice url;
    if (!json_text_string(t, &url))
        return false;
    add_client_url(member, url);
    return true;
}

static bool take_field(void *member, struct json_text *t, struct slice field)
{
    struct slice name;
    if (disk_is(field, "clientURLs"))
        return json_text_null(t) || json_text_array(t, take_client_url, member);
    if (!disk_is(field, "name"))
        return json_text_skip(t);
    if (!json_text_string(t, &name))
        return false;
    set_name(member, name);
    return true;
}

void dir_attributes_note_json(struct dir_attributes *a, uint64_t index, uint64_t id,
                              struct slice json)
{
    struct note note = {index, {.id = id}};
    struct json_text t;
    struct buf scratch;
    if (json.len == 0)
        return;
    buf_init(&scratch, json.len);
    json_text_init(&t, json, &scratch);
    if (json_text_object(&t, take_field, &note.member))
        keep(a, &note);
    buf_release(&scratch);
}

/* ---- in the WAL ---- */

/* Up to release 3.5, a member writes its attributes to the v2 store. */
static void note_v2_request(struct dir_attributes *a, uint64_t index, struct slice body)
{
    static const char before[] = "/0/members/", after[] = "/attributes";
    const size_t head = sizeof(before) - 1, tail = sizeof(after) - 1;
    struct disk_v2_request v2 = {};
    uint64_t id;
    if (disk_decode(body, &disk_v2_request_message, &v2) && disk_is(v2.method, "PUT") &&
        v2.path.len > head + tail && memcmp(v2.path.data, before, head) == 0 &&
        memcmp(v2.path.data + v2.path.len - tail, after, tail) == 0 &&
        disk_parse_id(slice_of(v2.path.data + head, v2.path.len - head - tail), &id))
        dir_attributes_note_json(a, index, id, v2.value);
}

static void note_publication(struct dir_attributes *a, uint64_t index, struct slice body)
{
    static const struct protobuf_field fields[] = {
        {.number = DISK_ATTRIBUTES_NAME, .kind = PROTOBUF_BYTES},
        {.number = DISK_ATTRIBUTES_CLIENT_URLS, .kind = PROTOBUF_BYTES}};
    static const struct protobuf_message message = PROTOBUF_MESSAGE(fields);
    struct disk_publication p = {};
    if (!disk_decode(body, &disk_publication_message, &p))
        return;
    struct note note = {index, {.id = p.member}};
    for (struct protobuf_value v; p.attributes.len > 0;) {
        if (protobuf_take(&p.attributes, &message, &v, nullptr) != 0)
            return;
        if (v.field && v.field->number == DISK_ATTRIBUTES_NAME)
            set_name(&note.member, v.bytes);
        else if (v.field)
            add_client_url(&note.member, v.bytes);
    }
    keep(a, &note);
}

void dir_attributes_note_request(struct dir_attributes *a, uint64_t index,
                                 const struct disk_request *request)
{
    if (request->field == DISK_V2)
        note_v2_request(a, index, request->body);
    else if (request->field == DISK_MEMBER_ATTRIBUTES)
        note_publication(a, index, request->body);
}

/* ---- in the database ---- */

struct walk {
    struct dir_attributes *attributes;
    uint64_t index;
};

static int take_row(void *walk, const struct bolt_row *row, struct err *)
{
    const struct walk *w = walk;
    uint64_t id;
    if (disk_parse_id(row->key, &id))
        dir_attributes_note_json(w->attributes, w->index, id, row->value);
    return 0;
}

void dir_attributes_note_database(struct dir_attributes *a, uint64_t index,
                                  struct bolt_reader *database)
{
    bolt_read_walk(database, "members", take_row, &(struct walk){a, index}, nullptr);
}

void dir_attributes_report(const struct dir_attributes *a, struct etcd_dir_facts *facts)
{
    for (struct etcd_dir_member *m = facts->members; m < facts->members + facts->member_count;
         m++) {
        const struct note *note = find(a, m->id);
        if (!note)
            continue;
        memcpy(m->name, note->member.name, sizeof(m->name));
        memcpy(m->client_urls, note->member.client_urls, sizeof(m->client_urls));
    }
}
