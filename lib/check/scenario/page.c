/* Renders a script as an HTML page; see page.h. */
#include "lib/check/scenario/page.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/html.h"
#include "lib/base/mem.h"
#include "lib/check/scenario/scenario_internal.h"

static const unsigned char scenario_css[] = {
#embed "page.css" suffix(, )
    0};

enum { ENTRIES_SHOWN = 12, QUIET_MESSAGES_SHOWN = 8, CARD_BYTES = 4096 };

struct scenario_page {
    struct html_draft draft;
    FILE *out;
    const char *file;
    bool begun, in_cluster;
    struct buf cards[CLUSTER_NODES]; /* each node's card as it was last drawn */
};

static bool begins_with(struct slice text, const char *word)
{
    return text.len >= strlen(word) && memcmp(text.data, word, strlen(word)) == 0;
}

/* Removes the first line from `rest`, and returns it without surrounding whitespace. */
static struct slice take_line(struct slice *rest)
{
    struct slice line = scenario_first_line(*rest);
    *rest = slice_of(rest->data + line.len, rest->len - line.len);
    return scenario_trim(line);
}

/* ---- prose ---- */

static struct slice take_comment(struct slice *rest)
{
    struct slice line = take_line(rest);
    return line.len > 0 ? slice_of(line.data + 1, line.len - 1) : line;
}

static void begin(struct scenario_page *p, const char *title)
{
    if (!p->begun)
        html_begin(p->out,
                   &(struct html_page){.title = title, .style = (const char *)scenario_css});
    p->begun = true;
}

/* A first line that is a paragraph of its own is the title. */
static struct slice take_title(struct scenario_page *p, struct slice lines)
{
    char title[SCENARIO_LINE_BYTES];
    struct slice rest = lines, first = scenario_trim(take_comment(&rest));
    bool is_title = first.len > 0 && take_comment(&rest).len == 0;
    snprintf(title, sizeof(title), "%.*s", (int)first.len, (const char *)first.data);
    begin(p, is_title ? title : p->file);
    return is_title ? rest : lines;
}

/* Indented comment lines are rendered as preformatted text. */
void scenario_page_prose(struct scenario_page *p, struct slice lines)
{
    enum { NONE, FLOWING, FORMED } open = NONE, kind;
    static const char *const tags[][2] = {
        {"", ""}, {"<p class=\"prose\">", "</p>\n"}, {"<pre class=\"prose\">", "</pre>\n"}};
    if (!p->begun)
        lines = take_title(p, lines);
    for (; lines.len > 0; open = kind) {
        struct slice line = take_comment(&lines);
        kind = line.len == 0 ? NONE : begins_with(line, "    ") ? FORMED : FLOWING;
        if (kind != open)
            fprintf(p->out, "%s%s", tags[open][1], tags[kind][0]);
        html_put_slice(p->out, line);
        fputc('\n', p->out);
    }
    fputs(tags[open][1], p->out);
}

/* ---- nodes ---- */

static void put_names(struct scenario_page *p, const struct cluster *c)
{
    fputs(p->in_cluster
              ? "</section>\n"
              : "<p class=\"legend dim\"><span>Time runs down.</span><span>──▸ request</span>"
                "<span>- - ▸ reply</span><span>──✗ lost</span>"
                "<span><i class=\"entry c2\">2</i> entry of term 2</span>"
                "<span><i class=\"entry c2 committed\">2</i> known to be committed</span>"
                "<span>(3,2): index 3, term 2</span></p>\n",
          p->out);
    p->in_cluster = true;
    fprintf(p->out, "<section style=\"--nodes:%" PRIu32 "\"><div class=\"row names\"><div>",
            c->node_count);
    for (raft_id id = 1; id <= c->node_count; id++) {
        html_between(p->out, "<b>", c->names[id], "</b>");
        buf_clear(&p->cards[id]);
    }
    fputs("</div></div>\n", p->out);
}

/* Prints a node's card: its role, term and log. For a node that is down, it shows the disk. */
static void print_card(FILE *out, const struct cluster_node *n)
{
    const struct raft *r = n->raft;
    const struct cluster_entry *log = r ? n->log : n->disk->log;
    const char *role = !r ? "down" : n->paused ? "stopped" : raft_state_name(raft_state(r));
    raft_index last = r ? n->last : n->disk->last;
    raft_index hidden = r ? raft_snapshot_index(r) : n->disk->snapshot.index;
    if (last > hidden + ENTRIES_SHOWN)
        hidden = last - ENTRIES_SHOWN;
    fprintf(out, "<div class=\"card %s\" style=\"grid-column:%" PRIu64 "\"><b>", role, n->id);
    for (; *role; role++)
        fputc(*role == '_' ? '-' : *role, out);
    fprintf(out, "</b>term %" PRIu64 "<div>", r ? raft_term_current(r) : n->disk->hard.term);
    if (hidden > 0)
        fprintf(out, "<small>%" PRIu64 " earlier</small> ", hidden);
    for (raft_index i = hidden + 1; i <= last; i++)
        fprintf(out, "<i class=\"entry c%u%s\" title=\"index %" PRIu64 "\">%" PRIu64 "</i>",
                (unsigned)(log[i].term % HTML_COLOURS),
                r && i <= raft_commit_index(r) ? " committed" : "", i, log[i].term);
    fputs("</div></div>", out);
}

/* Draws the cards that have changed. For the command `state`, it draws all of them beside the
 * table. */
static void put_cards(struct scenario_page *p, const struct scenario_step *step)
{
    fputs("<div class=\"row\"><div>", p->out);
    for (raft_id id = 1; id <= step->cluster->node_count; id++) {
        struct html_draft draft;
        struct buf card, *last = &p->cards[id];
        buf_init(&card, CARD_BYTES);
        print_card(html_draft_open(&draft), &step->cluster->nodes[id]);
        ASSERT(html_draft_append(&draft, &card) == 0);
        if (step->tabulates || card.len != last->len ||
            memcmp(card.data, last->data, card.len) != 0)
            fputs((const char *)card.data, p->out);
        buf_release(last);
        *last = card;
    }
    fputs("</div>", p->out);
    if (step->tabulates) {
        fputs("<pre>", p->out);
        html_put_slice(p->out, step->said);
        fputs("</pre>", p->out);
    }
    fputs("</div>\n", p->out);
}

/* ---- messages and decisions ---- */

static void put_said(FILE *out, const struct scenario_step *step, size_t from, size_t to,
                     const char *before, const char *after)
{
    if (from == to)
        return;
    for (struct slice rest = slice_of(step->said.data + from, to - from); rest.len > 0;) {
        struct slice line = take_line(&rest);
        if (begins_with(line, "lost: ") && memchr(line.data, '>', line.len))
            continue; /* already drawn as an arrow */
        fprintf(out, "%s<p%s>", before, begins_with(line, "BREACH: ") ? " class=\"bad\"" : "");
        html_put_slice(out, line);
        fprintf(out, "</p>%s", after);
    }
}

static void put_arrow(FILE *out, const struct scenario_step *step, const struct scenario_message *m)
{
    bool right = m->from < m->to;
    fprintf(out,
            "<div class=\"row\"><div><div class=\"arrow %s%s%s\" style=\"--first:%" PRIu32
            ";--last:%" PRIu32 "\" title=\"",
            right ? "right" : "left", m->reply ? " reply" : "", m->lost ? " lost" : "",
            right ? m->from : m->to, right ? m->to : m->from);
    html_between(out, "", step->cluster->names[m->from], " to ");
    html_between(out, "", step->cluster->names[m->to], "\">");
    html_between(out, "<span>", m->type, "</span></div></div>");
    html_between(out, m->lost ? "<div><small>lost: " : "<div><small>", m->fields, "</small>");
    put_said(out, step, m->said_from, m->said_to, "", "");
    fputs("</div></div>\n", out);
}

static void put_rows(FILE *out, const struct scenario_step *step)
{
    static const char before[] = "<div class=\"row\"><div></div>", after[] = "</div>\n";
    size_t at = 0;
    for (uint32_t i = 0; i < step->message_count; i++) {
        put_said(out, step, at, step->messages[i].said_from, before, after);
        put_arrow(out, step, &step->messages[i]);
        at = step->messages[i].said_to;
    }
    put_said(out, step, at, step->said.len, before, after);
    if (step->left_out > 0)
        fprintf(out, "%s<small>Not drawn: %" PRIu64 " more %s.</small>%s", before, step->left_out,
                step->message_count < SCENARIO_MESSAGES_MAX ? "heartbeats and their replies"
                                                            : "messages",
                after);
}

void scenario_page_step(struct scenario_page *p, const struct scenario_step *step)
{
    bool breach = step->said.len > 0 && memmem(step->said.data, step->said.len, "BREACH", 6);
    bool folded = step->quietly && step->message_count > QUIET_MESSAGES_SHOWN && !breach;
    if (ftell(p->out) > SCENARIO_PAGE_BYTES)
        return;
    begin(p, p->file);
    if (!step->cluster) {
        fputs("<pre class=\"story\"><b>", p->out);
        html_put_slice(p->out, step->command);
        fputs("</b>\n", p->out);
        html_put_slice(p->out, step->said);
        fputs("</pre>\n", p->out);
        return;
    }
    if (step->begins)
        put_names(p, step->cluster);
    fprintf(p->out, "%s class=\"row command\"><span></span><span><code>",
            folded ? "<details><summary" : "<div");
    html_put_slice(p->out, step->command);
    if (folded)
        fprintf(p->out, "</code> <u>%" PRIu64 " messages</u></span></summary>\n",
                step->message_count + step->left_out);
    else
        fputs("</code></span></div>\n", p->out);
    if (!step->tabulates)
        put_rows(p->out, step);
    if (folded)
        fputs("</details>\n", p->out);
    if (!step->prepares)
        put_cards(p, step);
}

/* ---- creating and finishing a page ---- */

struct scenario_page *scenario_page_new(const char *file)
{
    struct scenario_page *p = mem_zalloc(sizeof(*p));
    p->file = file;
    p->out = html_draft_open(&p->draft);
    for (raft_id id = 0; id < CLUSTER_NODES; id++)
        buf_init(&p->cards[id], CARD_BYTES);
    return p;
}

int scenario_page_finish(struct scenario_page *p, struct buf *out)
{
    begin(p, p->file);
    if (p->in_cluster)
        fputs("</section>\n", p->out);
    html_end(p->out);
    int code = html_draft_append(&p->draft, out);
    for (raft_id id = 0; id < CLUSTER_NODES; id++)
        buf_release(&p->cards[id]);
    mem_free(p);
    return code;
}
