/*
 * Scenario files with a viewer (struct scenario_viewer): records the messages of each command,
 * and runs commands that the viewer types in between.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/scenario/scenario_internal.h"

enum { IDLE_SHOWN = 16 }; /* after this many messages, idle heartbeats are only counted */

/* Swaps the output buffer with `aside`. Output between two calls goes to `aside`. */
static void swap_out(struct scenario *s, struct buf *aside)
{
    struct buf out = s->out;
    s->out = *aside;
    *aside = out;
}

static void forget_idle(struct scenario_step *step)
{
    if (step->message_count <= IDLE_SHOWN)
        return;
    const struct scenario_message *last = &step->messages[step->message_count - 1];
    if (last->heartbeat && last->said_to == last->said_from) {
        step->message_count--;
        step->left_out++;
    }
}

void scenario_carried(void *argument, const struct raft_message *m, bool lost)
{
    struct scenario *s = argument;
    struct scenario_step *step = s->step;
    struct buf text, *said = s->said;
    if (!step || s->muted)
        return;
    forget_idle(step);
    s->carried = nullptr;
    if (step->message_count == SCENARIO_MESSAGES_MAX) {
        step->left_out++;
        return;
    }
    s->carried = &step->messages[step->message_count++];
    *s->carried = (struct scenario_message){
        .from = (uint32_t)m->from,
        .to = (uint32_t)m->to,
        .type = raft_message_name(m->type),
        .reply = !raft_message_is_request(m->type) && m->type != RAFT_SEND_SNAPSHOT,
        .heartbeat = m->type == RAFT_HEARTBEAT || m->type == RAFT_HEARTBEAT_REPLY,
        .lost = lost,
        .said_from = said->len,
        .said_to = said->len,
    };
    buf_init(&text, SCENARIO_LINE_BYTES);
    s->said = nullptr;
    swap_out(s, &text);
    scenario_put_fields(s, m);
    swap_out(s, &text);
    s->said = said;
    if (text.len > 0)
        snprintf(s->carried->fields, sizeof(s->carried->fields), "%s", (const char *)text.data);
    buf_release(&text);
}

void scenario_play_command(struct scenario *s, const struct scenario_command *command,
                           struct slice text)
{
    static const struct scenario_command everybody;
    struct scenario_step *step = s->step = mem_zalloc(sizeof(*step));
    struct buf said, state;
    buf_init(&said, SCENARIO_OUTPUT_BYTES);
    s->said = &said;
    scenario_run_command(s, command);
    s->said = nullptr;
    forget_idle(step);
    buf_init(&state, SCENARIO_FILE_BYTES);
    if (!command->verb->apart) {
        swap_out(s, &state);
        scenario_show_state(s, &everybody);
        swap_out(s, &state);
        step->cluster = s->cluster;
    }
    step->command = text;
    step->quietly = command->quietly;
    step->begins = command->verb->parse == scenario_parse_cluster;
    step->prepares = step->begins || command->verb->prepares;
    step->tabulates = command->verb->run == scenario_show_state;
    step->said = slice_of(said.data, said.len);
    step->state = slice_of(state.data, state.len);
    s->viewer->step(s->viewer->argument, step);
    buf_release(&said);
    buf_release(&state);
    mem_free(step);
    s->step = nullptr;
    s->carried = nullptr;
}

/* Runs a typed command. It gets its own parser, so that the script's parser state is unaffected. */
static int run_typed(struct scenario *s, struct slice text, struct err *err)
{
    struct scenario_parser parser = {
        .file = "typed", .node_count = s->cluster->node_count, .begun = true};
    struct scenario_command command;
    memcpy(parser.names, s->cluster->names, sizeof(parser.names));
    int code = scenario_parse(&parser, ++s->typed, text, &command, err);
    if (code != 0)
        return code;
    if (command.verb->parse == scenario_parse_cluster)
        return err_set(err, ERR_BAD_REQUEST,
                       "a new cluster can be started only by the script, not by a typed command");
    command.line = s->line;
    scenario_play_command(s, &command, text);
    return 0;
}

void scenario_pause(struct scenario *s, struct slice next)
{
    struct err err;
    int code = 0;
    while (s->viewer && s->viewer->ask && s->cluster && !s->quit && s->failure.code == 0) {
        const char *typed = s->viewer->ask(s->viewer->argument, next, code ? err.text : nullptr);
        struct slice text = scenario_trim(slice_str(typed ? typed : ""));
        s->quit = !typed;
        if (text.len == 0)
            return;
        code = run_typed(s, text, &err);
    }
}
