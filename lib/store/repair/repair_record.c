#include "lib/store/repair/repair_record.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/store/store_internal.h"

#define NEXT_NAME REPAIR_RECORD_NAME ".new"

enum {
    NEED,
    MEMBER,
    GENERATION,
    DUE,
    UNUSED_FIRST,
    UNUSED_SECOND,
    REPAIRS,
    DAY_BEGAN,
    DAY_REPAIRS,
    FIRST_DIFFERING,
    SECOND_DIFFERING,
    NUMBERS
};
enum {
    AT_CAUSE = NUMBERS * 8,
    AT_URLS = AT_CAUSE + ERR_TEXT_BYTES,
    AT_SUM = AT_URLS + REPAIR_URLS_BYTES,
    RECORD_BYTES = AT_SUM + 8,
    DAY_MS = 24 * 3600 * 1000,
};

static void decode(const uint8_t *bytes, struct repair_record *out)
{
    uint64_t n[NUMBERS];
    for (size_t i = 0; i < NUMBERS; i++)
        n[i] = le64dec(bytes + i * 8);
    if (le64dec(bytes + AT_SUM) != hash64(bytes, AT_SUM, 0) || n[NEED] >= REPAIR_NEEDS)
        return;
    *out = (struct repair_record){.need = (enum repair_need)n[NEED],
                                  .member_id = n[MEMBER],
                                  .generation = n[GENERATION],
                                  .due = n[DUE] != 0,
                                  .unused = {n[UNUSED_FIRST], n[UNUSED_SECOND]},
                                  .repairs = n[REPAIRS],
                                  .day_began_ms = n[DAY_BEGAN],
                                  .day_repairs = n[DAY_REPAIRS],
                                  .differing_members = {n[FIRST_DIFFERING], n[SECOND_DIFFERING]}};
    memcpy(out->cause, bytes + AT_CAUSE, sizeof(out->cause) - 1);
    memcpy(out->urls, bytes + AT_URLS, sizeof(out->urls) - 1);
}

static void encode(const struct repair_record *r, uint8_t out[RECORD_BYTES])
{
    const uint64_t n[NUMBERS] = {[NEED] = r->need,
                                 [MEMBER] = r->member_id,
                                 [GENERATION] = r->generation,
                                 [DUE] = r->due,
                                 [UNUSED_FIRST] = r->unused[0],
                                 [UNUSED_SECOND] = r->unused[1],
                                 [REPAIRS] = r->repairs,
                                 [DAY_BEGAN] = r->day_began_ms,
                                 [DAY_REPAIRS] = r->day_repairs,
                                 [FIRST_DIFFERING] = r->differing_members[0],
                                 [SECOND_DIFFERING] = r->differing_members[1]};
    memset(out, 0, RECORD_BYTES);
    for (size_t i = 0; i < NUMBERS; i++)
        le64enc(out + i * 8, n[i]);
    memcpy(out + AT_CAUSE, r->cause, strlen(r->cause));
    memcpy(out + AT_URLS, r->urls, strlen(r->urls));
    le64enc(out + AT_SUM, hash64(out, AT_SUM, 0));
}

int repair_record_read(struct data_dir *dir, struct repair_record *out, struct err *err)
{
    uint8_t bytes[RECORD_BYTES + 1];
    size_t len = sizeof(bytes);
    struct plain_file f;
    struct err why;
    *out = (struct repair_record){};
    int code = plain_open(&f, dir, REPAIR_RECORD_NAME, false, &why);
    code = code ? code : plain_read_lossy(&f, 0, bytes, &len, &why);
    plain_close(&f);
    if (code == 0 && len == RECORD_BYTES)
        decode(bytes, out);
    return code == 0 || code == ERR_NOT_FOUND ? 0 : err_copy(err, code, &why);
}

static int replace(struct data_dir *dir, const uint8_t bytes[RECORD_BYTES], struct err *err)
{
    struct plain_file f;
    int code = plain_open(&f, dir, NEXT_NAME, true, err);
    code = code ? code : plain_write(&f, 0, bytes, RECORD_BYTES, err);
    code = code ? code : plain_truncate(&f, RECORD_BYTES, err);
    code = code ? code : plain_sync(&f, err);
    plain_close(&f);
    code = code ? code : data_dir_rename(dir, NEXT_NAME, REPAIR_RECORD_NAME, err);
    return code ? code : data_dir_sync(dir, err);
}

int repair_record_write(struct data_dir *dir, const struct repair_record *r, struct err *err)
{
    uint8_t bytes[RECORD_BYTES];
    encode(r, bytes);
    int code = replace(dir, bytes, err);
    return code == ERR_DISK_FULL && data_dir_ballast_drop(dir) ? replace(dir, bytes, err) : code;
}

/* A clock that has been set back begins a new day. */
uint64_t repair_record_today(const struct repair_record *r, uint64_t wall_ms)
{
    return wall_ms - r->day_began_ms < DAY_MS ? r->day_repairs : 0;
}

void repair_record_count(struct repair_record *r, uint64_t wall_ms)
{
    r->day_repairs = repair_record_today(r, wall_ms);
    if (r->day_repairs++ == 0)
        r->day_began_ms = wall_ms;
    r->repairs++;
}
