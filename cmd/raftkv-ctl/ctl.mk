# Scripts start raftkv-ctl for each request, and loading its libraries would take most of that time. A release is
# therefore linked twice. The first link shows which functions it takes from which library, and the second puts functions
# in their place that load the library when they are called. The generator needs GCC's -aux-info.
ctl_inputs := $(call objects,$(filter cmd/raftkv-ctl/%,$(cmd_sources))) $(internal_archive)
ctl_libs := $(filter-out $(allocator),$(LIBS))
ctl_deferred := $(OUT)/deferred/raftkv-ctl

$(ctl_deferred): $(ctl_inputs) cmd/raftkv-ctl/defer.sh $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -Wl,-s,--trace -o $@ $(ctl_inputs) $(ctl_libs) >$@.inputs
	$(Q)cmd/raftkv-ctl/defer.sh $@ $@.inputs $(CC) $(ALL_CFLAGS) >$@.new
	$(Q)cmp -s $@.new $@.c || mv $@.new $@.c

$(ctl_deferred).c: $(ctl_deferred) ;
$(ctl_deferred).o: $(ctl_deferred).c lib/base/deferred.h cmd/raftkv-ctl/variadic.c.in $(OUT)/flags
	$(Q)$(CC) $(ALL_CFLAGS) -O1 -g0 -c -o $@ $<

$(OUT)/bin/raftkv-ctl: $(if $(filter release,$(VARIANT)$(clang)),$(ctl_deferred).o) $(ctl_inputs) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(ctl_libs)
