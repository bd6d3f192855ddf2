/* A map between numbers other than 0. A zeroed one is empty. */
#ifndef RAFTKV_CMD_CTL_NUMBER_MAP_H
#define RAFTKV_CMD_CTL_NUMBER_MAP_H

#include <stddef.h>
#include <stdint.h>

struct number_map {
    struct number_pair {
        uint64_t key, value;
    } *slots;
    size_t space, count;
};

uint64_t number_map_get(const struct number_map *m, uint64_t key); /* 0 if it is missing */
void number_map_put(struct number_map *m, uint64_t key, uint64_t value);
void number_map_release(struct number_map *m);

#endif
