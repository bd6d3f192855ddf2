# libraftkv. It is linked from the same objects as the programs, and keeps only the functions that
# raftkv.h reaches. The link fails if one of them needs a library that is not listed here, such as
# SQLite or libuv.
library_layers := base kv json net client public
library_cflags := -fPIC -fvisibility=hidden -ffunction-sections -fdata-sections
library_libs := $(shell pkg-config --libs libnghttp2 jansson openssl nettle 2>/dev/null) -lpthread

soname := libraftkv.so.0
library := $(OUT)/lib/$(soname)

# With nodelete, dlclose leaves the code in place for the threads of locks and of name lookups.
$(library): $(call objects,$(public_sources)) $(internal_archive) lib/public/raftkv.map $(OUT)/flags
	$(link)
	$(Q)$(CC) $(CFLAGS) -shared -Wl,-soname,$(soname),--version-script=lib/public/raftkv.map \
		-Wl,--gc-sections,--as-needed,-z,defs,-z,nodelete,-z,relro,-z,now,-z,noexecstack $(LDFLAGS) \
		-o $@ $(filter %.o %.a,$^) $(library_libs)
	$(Q)ln -sf $(soname) $(@D)/libraftkv.so

# The tests link the objects themselves, so that the sanitizers apply and allocations can be made to fail.
library_test := $(OUT)/tests/tools/library
$(library_test): $(call objects,$(library_test_sources) $(public_sources)) $(support) $(internal_archive) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc \
		-o $@ $(filter %.o %.a,$^) $(LIBS)

$(OUT)/tests/tools/library-load: $(OUT)/obj/tests/tools/library-load.o $(call objects,$(public_sources)) $(internal_archive) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -o $@ $(filter %.o %.a,$^) $(LIBS)

all: $(if $(filter release,$(VARIANT)),$(library))
tools: $(library_test)
