/* AssumeRoleWithWebIdentity; see s3_sts.h. The request is not signed, because the token authenticates it. */
#include "lib/archive/bucket/s3_sts.h"

#include <ctype.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/text_file.h"

enum { TOKEN_BYTES_MAX = 20000, REPLY_BYTES_MAX = 256 << 10 };

static int read_token(const char *path, struct buf *token, struct err *err)
{
    if (text_file_whole(path, TOKEN_BYTES_MAX, token, err))
        return ERR_USAGE;
    while (token->len > 0 && isspace(token->data[token->len - 1]))
        token->data[--token->len] = '\0';
    return token->len > 0 ? 0 : err_set(err, ERR_USAGE, "the token's file %s is empty", path);
}

static void format_form(const struct s3_source *source, const char *token, struct buf *form)
{
    buf_init(form, 3 * (TOKEN_BYTES_MAX + sizeof(*source)));
    ASSERT(buf_reserve(form, form->max) == 0);
    char *end = stpcpy((char *)form->data, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15");
    end = s3_http_append_parameter(end, "&RoleArn=", source->role);
    end = s3_http_append_parameter(end, "&RoleSessionName=", source->session);
    end = s3_http_append_parameter(end, "&WebIdentityToken=", token);
    form->len = (size_t)(end - (char *)form->data);
}

static int judge_reply(const struct s3_http *h, struct slice reply, struct s3_grant *out,
                       struct err *err)
{
    struct s3_xml_error e;
    if (s3_http_status(h) == 200)
        return s3_xml_grant(reply, out, err) ? ERR_AGAIN : 0;
    int code = s3_http_error(h, &e);
    return err_set(err, code == ERR_NOT_FOUND ? ERR_UNREACHABLE : code, "STS answered %ld%s%s%s%s",
                   s3_http_status(h), e.code[0] ? " " : "", e.code, e.message[0] ? ": " : "",
                   e.message);
}

static int exchange(const struct s3_source *source, struct s3_http *h, const char *token,
                    struct s3_grant *out, struct err *err)
{
    struct buf form, reply;
    format_form(source, token, &form);
    buf_init(&reply, REPLY_BYTES_MAX);
    const struct s3_http_request request = {.method = "POST",
                                            .url = source->sts_url,
                                            .data = slice_of(form.data, form.len),
                                            .reply = &reply,
                                            .secrets = {token, ""}};
    int code = s3_http_exchange(h, &request, err);
    if (!code)
        code = judge_reply(h, slice_of(reply.data, reply.len), out, err);
    s3_secret_release(&form);
    s3_secret_release(&reply);
    return code == ERR_TOO_LARGE ? ERR_UNREACHABLE : code;
}

int s3_sts_fetch(const struct s3_source *source, struct s3_http *h, struct s3_grant *out,
                 struct err *err)
{
    struct buf token;
    struct err why;
    int code = read_token(source->token_path, &token, &why);
    if (!code)
        code = exchange(source, h, (const char *)token.data, out, &why);
    s3_secret_release(&token);
    return code ? err_reword(err, code, &why, "cannot assume the role %.100s at %.80s: %s",
                             source->role, source->sts_url, why.text)
                : 0;
}
