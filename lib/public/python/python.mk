# The Python package. Beside its files lies a link to libraftkv, so that it works wherever the two are installed.
python_sources := $(wildcard lib/public/python/raftkv/*.py) lib/public/python/raftkv/py.typed
python_build := $(OUT)/python/raftkv

# The folder below PREFIX in which this Python looks for packages, if there is one.
PYTHON ?= python3
PYTHONDIR ?= $(shell $(PYTHON) -c 'import site, sys; lib = sys.argv[1].rstrip("/") + "/lib"; \
	print(next((folder for folder in site.getsitepackages() if folder.startswith(lib)), \
	"%s/python%d.%d/site-packages" % (lib, *sys.version_info[:2])))' '$(PREFIX)' 2>/dev/null || \
	echo '$(PREFIX)/lib/python3/dist-packages')
python_place = $(DESTDIR)$(PYTHONDIR)/raftkv

$(python_build)/%: lib/public/python/raftkv/%
	$(Q)install -D -m 644 $< $@
$(python_build)/$(soname): | $(library)
	$(Q)mkdir -p $(@D) && ln -sfr $(library) $@

.PHONY: python install-python uninstall-python
python: $(python_sources:lib/public/python/raftkv/%=$(python_build)/%) $(python_build)/$(soname) $(library)
all: $(if $(filter release,$(VARIANT)),python)

install-python: install-library uninstall-python
	$(Q)install -D -m 644 -t '$(python_place)' $(python_sources)
	$(Q)ln -sr '$(libdir)/$(soname)' '$(python_place)/$(soname)'

uninstall-python:
	$(Q)rm -rf '$(python_place)'
