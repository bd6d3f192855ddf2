# make install, make uninstall. Neither touches /etc or /var.
UNITDIR ?= $(PREFIX)/lib/systemd/system
LIBDIR ?= $(PREFIX)/lib
ZSHDIR ?= $(PREFIX)/share/zsh/site-functions

to = $(DESTDIR)$(PREFIX)
libdir = $(DESTDIR)$(LIBDIR)
doc = $(to)/share/doc/raftkv
page_of = $(to)/share/man/man$(patsubst .%,%,$(suffix $(1)))/$(notdir $(1))

# Further names of pages, as ALIAS:PAGE. Each is installed as a symbolic link.
man_aliases := raftkv-sim.1:raftkv-check.1
alias_place = $(call page_of,$(firstword $(subst :, ,$(1))))
alias_target = $(call page_of,$(lastword $(subst :, ,$(1))))
define place_alias
$(Q)rm -f '$(alias_place)' && ln -sr '$(alias_target)' '$(alias_place)'

endef

# Calls $(1) with source and place of each file that goes into a directory of others.
define placed_files
$(foreach page,$(man_pages),$(call $(1),$(page),$(call page_of,$(page))))
$(foreach program,$(filter-out raftkv-etcd,$(programs)),
$(call $(1),cmd/completion/raftkv.bash,$(to)/share/bash-completion/completions/$(program))
$(call $(1),cmd/completion/raftkv.fish,$(to)/share/fish/vendor_completions.d/$(program).fish))
$(call $(1),lib/public/raftkv.h,$(to)/include/raftkv.h)
$(call $(1),cmd/completion/raftkv.zsh,$(DESTDIR)$(ZSHDIR)/_raftkv)
$(call $(1),cmd/raftkv-node/systemd/raftkv.sysusers,$(to)/lib/sysusers.d/raftkv.conf)
endef
define place
$(Q)install -D -m 644 $(1) '$(2)'

endef
define unplace
$(Q)rm -f '$(2)'

endef

chart := examples/deploy/chart
node_unit := cmd/raftkv-node/systemd/raftkv.service.in
# Name, template, description, options.
place_unit = $(Q)umask 022 && sed 's|@BINDIR@|$(PREFIX)/bin|; s|@DESCRIPTION@|$(3)|; s|@OPTIONS@|$(4)|' \
	$(2) >'$(DESTDIR)$(UNITDIR)/$(1).service'

.PHONY: install-files install-library
install: all install-files install-library install-python
	$(Q)install -D -t '$(to)/bin' $(binaries)
	@echo 'Installed below $(to). To run it as a service: man raftkv-service raftkv-production'
	@echo 'If programs do not find $(soname), run ldconfig, or add $(LIBDIR) to LD_LIBRARY_PATH.'
	@echo 'If Python does not find the package raftkv, add $(PYTHONDIR) to PYTHONPATH.'

install-library: $(library)
	$(Q)install -D -m 644 -t '$(libdir)' $(library)
	$(Q)ln -sf $(soname) '$(libdir)/libraftkv.so'
	$(Q)install -d '$(libdir)/pkgconfig'
	$(Q)umask 022 && sed 's|@PREFIX@|$(PREFIX)|; s|@LIBDIR@|$(LIBDIR:$(PREFIX)/%=$${prefix}/%)|; s|@VERSION@|$(version)|' \
		lib/public/raftkv.pc.in >'$(libdir)/pkgconfig/raftkv.pc'

# All but the programs and the library. The demo is left out: its keys are the source tree.
install-files: $(man_pages)
	$(call placed_files,place)
	$(foreach alias,$(man_aliases),$(call place_alias,$(alias)))
	$(Q)install -D -m 644 -t '$(to)/share/raftkv' lib/api_grpc/raftkv.proto cmd/raftkv-node/systemd/node.json \
		lib/api_http/openapi.json examples/deploy/monitoring/*
	$(foreach file,$(call files_below,$(chart),*),$(if $(wildcard $(file)/.),,$(call place,$(file),$(to)/share/raftkv/chart/$(file:$(chart)/%=%))))
	$(Q)install -D -t '$(doc)/examples' $(filter-out %/demo.sh,$(wildcard examples/*.sh))
	$(Q)install -m 644 -t '$(doc)/examples' examples/*.c
	$(Q)install -m 644 -t '$(doc)' CHANGELOG.md
	$(Q)install -D -m 644 -t '$(doc)/scenarios' tests/scenarios/*.txt tests/scenarios/README.md
	$(Q)install -d '$(DESTDIR)$(UNITDIR)'
	$(call place_unit,raftkv,$(node_unit),RaftKV member,--config /etc/raftkv/node.json)
	$(call place_unit,raftkv@,$(node_unit),RaftKV member %i,--node-id %i --config /etc/raftkv/%i.json)
	$(call place_unit,raftkv-archive,cmd/raftkv-ctl/archive/raftkv-archive.service.in)

uninstall: uninstall-python
	$(call placed_files,unplace)
	$(Q)rm -f $(foreach alias,$(man_aliases),'$(call alias_place,$(alias))')
	$(Q)rm -f $(programs:%='$(to)/bin/%') $(patsubst %,'$(DESTDIR)$(UNITDIR)/%.service',raftkv raftkv@ raftkv-archive)
	$(Q)rm -f $(patsubst %,'$(libdir)/%',$(soname) libraftkv.so pkgconfig/raftkv.pc)
	$(Q)rm -rf '$(doc)' '$(to)/share/raftkv'
