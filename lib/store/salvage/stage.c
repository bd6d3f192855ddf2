#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/salvage/stage_internal.h"

struct salvage_stage *stage_new(struct data_dir *dir, const char *name, const char *schema)
{
    struct salvage_stage *s = mem_zalloc(sizeof(*s));
    char *path = data_dir_join(dir, name);
    s->code = plain_create(dir, name, &s->err);
    if (s->code == 0)
        s->code = sq_open(path, SQ_CREATE, &s->db, &s->err);
    if (s->code == 0)
        s->code = sq_exec(s->db,
                          "PRAGMA journal_mode=MEMORY; PRAGMA synchronous=OFF; "
                          "PRAGMA cache_size=-65536; BEGIN; " SQ_META_SCHEMA,
                          &s->err);
    if (s->code == 0)
        s->code = sq_exec(s->db, schema, &s->err);
    if (s->code == 0)
        s->code = sq_meta_open(&s->meta, s->db, &s->err);
    mem_free(path);
    return s;
}

int stage_result(const struct salvage_stage *s, int code, struct err *err)
{
    return code != 0 || !s || s->code == 0 ? code : err_copy(err, s->code, &s->err);
}

void stage_free(struct salvage_stage *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < STAGE_STATEMENTS_MAX; i++)
        sqlite3_finalize(s->prepared[i].st);
    sq_meta_close(&s->meta);
    sq_close(s->db);
    mem_free(s);
}

sqlite3_stmt *stage_statement(struct salvage_stage *s, const char *sql)
{
    size_t i = 0;
    while (s->prepared[i].sql && s->prepared[i].sql != sql)
        i++;
    ASSERT(i + 1 < STAGE_STATEMENTS_MAX);
    if (s->code == 0 && !s->prepared[i].st)
        s->code = sq_prepare(s->db, s->prepared[i].sql = sql, &s->prepared[i].st, &s->err);
    sqlite3_reset(s->prepared[i].st);
    return s->code == 0 ? s->prepared[i].st : nullptr;
}

bool stage_step(struct salvage_stage *s, sqlite3_stmt *st)
{
    int code = s->code != 0 ? s->code : sq_row(st, &s->err);
    s->code = code == ERR_NOT_FOUND ? 0 : code;
    return code == 0;
}

struct meta_copy {
    struct salvage_stage *stage;
    bool whole;
};

static void meta_hole(void *self)
{
    ((struct meta_copy *)self)->whole = false;
}

static void meta_take(void *self, const struct record *r)
{
    struct meta_copy *c = self;
    sqlite3_stmt *st = stage_statement(c->stage, "INSERT OR IGNORE INTO meta VALUES(?1, ?2, ?3)");
    c->whole &= r->whole;
    if (!st || !r->whole)
        return;
    record_bind(r, st);
    stage_step(c->stage, st);
}

bool stage_meta(struct salvage_stage *s, struct trees *t, size_t which)
{
    struct meta_copy c = {.stage = s, .whole = true};
    trees_walk(t, which, &(struct tree_visitor){meta_take, meta_hole, nullptr, &c});
    return c.whole;
}

uint64_t stage_number(struct salvage_stage *s, const char *name)
{
    uint64_t number = 0;
    return s->code == 0 && sq_meta_u64(&s->meta, name, &number, nullptr) == 0 ? number : 0;
}
