/* Keeps foreign web pages away from the API, by the Host and Origin headers of a request. */
#ifndef RAFTKV_NODE_ORIGIN_H
#define RAFTKV_NODE_ORIGIN_H

#include <stdbool.h>

struct node;
struct http_request;

/* Call it before the reply reveals anything. Returns false if it has refused the request. */
bool origin_admit(struct node *n, struct http_request *r);

#endif
