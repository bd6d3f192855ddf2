#include "lib/server/server_internal.h"

void upgrade_serve(struct server *s, struct api_call *call)
{
    member_upgrade(s->member, call);
}
