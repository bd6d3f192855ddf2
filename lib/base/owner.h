/* The ownership of files that root creates for a service. */
#ifndef RAFTKV_BASE_OWNER_H
#define RAFTKV_BASE_OWNER_H

/* If root owns the entry `name` of the directory `dir`, and is the caller, gives it the owner and
 * group of that directory. For ".", those of the parent apply. Links are left alone, and so is a
 * directory that everyone may write to. Failure is ignored, because some file systems have no owners. */
void owner_inherit(int dir, const char *name);
/* The same with the owner and group of the file that it has replaced, and that group's right to read. */
struct stat;
void owner_keep(int dir, const char *name, const struct stat *replaced);

#endif
