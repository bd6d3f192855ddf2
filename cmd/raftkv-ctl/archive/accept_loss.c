/* archive accept-loss, which moves the retention border of each unhealthy branch past what is lost. It deletes nothing. */
#include <stdio.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "lib/archive/health.h"
#include "lib/base/json_writer.h"

static int accept_loss(struct archive_access *a, const struct inventory *v, const struct line *l,
                       const struct err *loss, struct err *err)
{
    const struct branch b = {l->cluster, l->number};
    struct object border = branch_border(v, b, nullptr);
    char time[HISTORY_POINT_TEXT_BYTES];
    if (loss->code == ERR_UNAUTHENTICATED)
        return err_reword(err, loss->code, loss, "line %s: %s", l->name, loss->text);
    if (!branch_next_border(v, b, &border))
        return err_set(err, ERR_CORRUPT, "the last state of line %s cannot be restored; %s",
                       l->name,
                       line_is_current(v, l) || v->line_count == 1
                           ? "take a base first"
                           : "remove the line's folder when it is no longer needed");
    const int code = archive_write_record(&a->archive, &border, err);
    if (code == 0 && a->ctl->output == OUTPUT_JSON)
        json_line(stdout, "line", l->name, "loss", loss->text, "from_ms", border.latest_ms);
    else if (code == 0 && border_follows_fork(&border, l))
        printf("line %s: %s; this no longer raises the alert, and the line is kept\n", l->name,
               loss->text);
    else if (code == 0)
        printf("line %s: %s; it now promises every moment from %s on\n", l->name, loss->text,
               shown_time(border.latest_ms, time));
    return code;
}

int archive_accept_loss(struct archive_access *a, struct inventory *v, struct err *err)
{
    size_t losses = 0;
    int code = 0;
    access_clear(a);
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        struct err loss, later;
        loss.code = line_judge(v, l, &loss);
        if (loss.code == 0 || loss.code == ERR_NOT_FOUND)
            continue;
        losses++;
        const int accepted = accept_loss(a, v, l, &loss, code ? &later : err);
        code = code ? code : accepted;
    }
    if (losses == 0)
        archive_note(&a->archive, "nothing is lost");
    return code;
}
