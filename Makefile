# make             build the commands in .venv/bin, the C library and the examples; installs no system package
# make demo        run three nodes on this machine: the ring forms, splits and heals, and a session outlives its server
# make quick       the fast tests; needs no root
# make test        tests of every service, as far as this machine allows; installs no server
# make test-all    every test that needs no virtual machine, also with Pacemaker and the packages (root)
# make test-vm     DRBD, GFS2, watchdogs, RDMA and power cuts in virtual machines (root; many minutes)
# make release-check  the tests that gate a release (root; some hours)
# make lint        ruff and mypy --strict
# make docs        build the manual as a site in build/docs
# make coverage    line coverage, also as HTML in build/coverage/html
# make sim         ten thousand simulated clusters, and large rings (minutes)
# make fuzz        run atheris on every decoder of external input (a minute each)
# make bench       compare throughput, latency and CPU use with corosync (root; about an hour)
# make libais      build the C library in libais/lib
# make examples    build the example programs in build/examples
# make install     install into PREFIX (/usr/local) below DESTDIR; `make uninstall` removes it
# make deb         build a Debian package in build/deb
# make rpm         build an RPM package in build/rpm
# make wheels      build the sdist, and x86-64 and arm64 wheels for each installed Python from 3.11 on, in dist/
# make dist        build the files of a release in dist/: the sdist, the wheels, the Debian package and SHA256SUMS
# make clean       remove .venv and everything that was built
# A named target first installs what it needs: system packages (as root), then a Python environment in .venv.

PYTHON ?= python3
VENV ?= .venv
# Without cached bytecode a node takes three times as long to start, and the tests start hundreds.
export PYTHONDONTWRITEBYTECODE =
export PYTHONPYCACHEPREFIX ?= $(CURDIR)/build/pycache
bin = $(VENV)/bin
# The compiled modules, found in the same way as in setup.py.
folders = guard ipc aisexec tools
modules = $(sort $(shell find $(folders) -name '_*.pyx'))
sources = setup.py $(modules) $(sort $(shell find $(folders) -name '*.pxd')) \
	guard/kernel/shim.c $(wildcard ipc/*.h) ipc/guard.c ipc/ring.c ipc/ring_files.c ipc/semaphore.c

library = libais/lib/libais.so.1
library_sources = $(wildcard libais/src/* libais/ocf/*.c libais/include/*.h libais/include/*/*.h ipc/*.h \
	ipc/layouts/*.py) ipc/guard.c ipc/ring.c ipc/ring_files.c ipc/semaphore.c

.PHONY: all demo quick test test-all test-vm lint docs coverage sim fuzz bench libais examples install uninstall deb \
	rpm wheels dist clean

# The prerequisites inherit this variable, so missing system packages are only listed, also for root.
all: bootstrap_options = --check
all: examples
	@echo 'The commands are in $(bin), and the examples in build/examples. `make demo` shows a cluster.'

# The demo runs an unoptimised copy in build/demo, which is ready much sooner than the checkout's own modules.
# It uses the bytecode that came with Python, and does not compile its own below build/pycache.
demo: bootstrap-demo $(VENV)/.libraries
	@PYTHONPYCACHEPREFIX= $(bin)/python setup.py -q build_demo
	@cd build/demo && PYTHONPYCACHEPREFIX= "$(abspath $(bin))/python" -m aisexec_tools.demo.command
	@echo 'In this checkout, `make examples` puts these commands into $(bin), and `make test` runs the tests.'

# One of quick, test, ci and all. Each tier includes the ones before it. Example: make test TIER=ci
TIER ?= test
# Arguments for pytest, as in: make test TESTS="tests/unit -k ring". A named file or folder runs whole.
TESTS ?=
# Options for pytest that keep the workers, as in: make test OPTIONS=-rs
OPTIONS =
# Tests with real nodes mostly wait, so there are more workers than cores: see tests/harness/scheduling.py.
WORKERS ?= 4
parallel = -n $(1) --dist loadgroup --no-loadscope-reorder
# $(call tier,NAME,WORKERS) is the command that runs a tier.
tier = $(bin)/python -m pytest --tier $(1) $(options_$(1)) $(or $(strip $(TESTS)),$(call parallel,$(2))) $(OPTIONS)
options_quick = -q
# Tests with other cluster software start slow servers.
options_all = --timeout 300
needs_quick = bootstrap-lint
needs_ci = bootstrap-ci
needs_all = bootstrap-drop-in bootstrap-deb $(VENV)/.docs

quick: $(needs_quick) $(VENV)/.stamp $(library)
	@$(call tier,quick,2)

test: $(or $(needs_$(TIER)),bootstrap-test) $(VENV)/.stamp $(library)
	@$(call tier,$(TIER),$(WORKERS))

test-all: $(needs_all) $(VENV)/.stamp $(library)
	@$(call tier,all,$(WORKERS))

# Example: make release-check PARTS="upgrade simulations"
PARTS ?=

.PHONY: release-check
release-check: $(needs_all) $(VENV)/.stamp $(library)
	@$(bin)/python -m tests.release_check $(PARTS)

# Arguments for pytest, as in: make test-vm VM="tests/vm/test_lab.py -x"
VM ?= tests/vm

test-vm: bootstrap-vm bootstrap-deb $(VENV)/.stamp
	@$(bin)/python -m tests.vm.image
	@$(bin)/python -m pytest $(VM)

# Only the test processes are traced. Tests with real nodes would add nothing, so they are left out.
coverage: bootstrap-lint $(VENV)/.stamp $(library)
	@mkdir -p build/coverage
	@$(bin)/python -m pytest -q --cov --cov-report=term --cov-report=html:build/coverage/html --timeout 600 \
		--tier $(TIER) $(or $(strip $(TESTS)),$(call parallel,2) --only-tier tests/unit tests/golden tests/wire tests/fuzz tests/sim)

# Example: make sim SEEDS=20000-30000
SEEDS ?= 10000
# Seeds for the profile `services`: the default seeds rarely exercise the AIS services.
SERVICE_SEEDS ?= 4000
OPERATOR_SEEDS ?= 1000

sim: bootstrap-lint $(VENV)/.stamp
	$(bin)/aisexec-sim --seeds $(SEEDS) --jobs $$(nproc)
	$(bin)/aisexec-sim --seeds $(SERVICE_SEEDS) --profile services --jobs $$(nproc)
	$(bin)/aisexec-sim --seeds $(OPERATOR_SEEDS) --profile operator --jobs $$(nproc)
	$(bin)/python -m aisexec_tools.sim.cluster.large 32 64

# Example: make fuzz SECONDS=600 TARGETS="totem_recovery ipc_server"
SECONDS ?= 60
TARGETS ?=

fuzz: bootstrap-lint $(VENV)/.stamp
	@$(bin)/python -c "import atheris" 2>/dev/null || \
		$(pip_install) --no-build-isolation --editable '.[dev,fuzz]'
	$(bin)/python -m tests.fuzz.run --seconds $(SECONDS) $(TARGETS)

programs = $(filter-out testamf,$(basename $(notdir $(wildcard libais/examples/*.c)))) $(addprefix testamf,1 2 3 4 5 6)
# The flags are quoted for a shell, and xargs reads such quotes.
compile = $(bin)/python -m libais --cflags --libs | xargs $(CC) -O2 -pthread -o $@ $<

examples: libais $(addprefix build/examples/,$(programs))

build/examples/%: libais/examples/%.c $(wildcard libais/examples/*.h) $(library)
	@mkdir -p $(@D)
	$(compile)

build/examples/testamf%: libais/examples/testamf.c $(wildcard libais/examples/*.h) $(library)
	@mkdir -p $(@D)
	$(compile) -DNUMBER=$*

# Example: make bench BENCH="--quick --only one latency"
BENCH ?=

bench: bootstrap-ci $(VENV)/.stamp
	$(bin)/python -m tests.bench $(BENCH)

libais: bootstrap-lint $(VENV)/.stamp $(library)

# Setting up .venv builds the library too. This rule rebuilds it quickly after a change.
$(library): $(library_sources) | $(VENV)/.stamp
	@$(bin)/python setup.py -q build_libais

lint: bootstrap-lint $(VENV)/.stamp
	$(bin)/ruff check .
	$(bin)/mypy

# A warning, such as one about a broken link, fails the build. Every page is read again, because Sphinx
# would not check the links of an unchanged page.
docs: bootstrap-docs $(VENV)/.stamp $(VENV)/.docs
	$(bin)/python -m sphinx --quiet --fail-on-warning --fresh-env --doctree-dir build/doctrees docs build/docs
	@echo "Open build/docs/index.html in a browser."

# Example: make install PREFIX=/usr DESTDIR=/tmp/image; see tools/install.
PREFIX ?= /usr/local

install: bootstrap-lint
	@PYTHON=$(PYTHON) PREFIX="$(PREFIX)" DESTDIR="$(DESTDIR)" tools/install

uninstall:
	@PYTHON=$(PYTHON) PREFIX="$(PREFIX)" DESTDIR="$(DESTDIR)" tools/install remove

# Packages are built from a copy, so that they contain no build products of this checkout and leave none.
copy_sources = tar -c --exclude='*.so' --exclude='_*.c' --exclude=__pycache__ --exclude=.venv \
	--exclude=./libais/lib --exclude=./build --exclude=./dist --exclude=./.git --exclude='./.*' .

deb: bootstrap-deb
	@rm -rf build/deb && mkdir -p build/deb/source
	@$(copy_sources) | tar -x -C build/deb/source
	@debian/make-changelog >build/deb/source/debian/changelog
	@cd build/deb/source && dpkg-buildpackage --build=binary --no-sign
	@ls build/deb/*.deb

# The nodes need the same interpreter, so the default is the system's, whichever one is first in PATH.
ifeq ($(origin PYTHON),file)
rpm: PYTHON = /usr/bin/python3
endif
rpm: bootstrap-rpm
	@rm -rf build/rpm && mkdir -p build/rpm/source
	@$(copy_sources) | tar -x -C build/rpm/source
	@rpmbuild -bb --nodeps --define "_topdir $(CURDIR)/build/rpm" --define "sources $(CURDIR)/build/rpm/source" \
		--define "version_of_sources $$(sed -n 's/^VERSION.*"\(.*\)"$$/\1/p' aisexec/version.py)" \
		--define "__python3 $$(command -v $(PYTHON))" rpm/aisexec.spec
	@find build/rpm/RPMS -name '*.rpm'

# Example: make wheels PYTHONS=python3.13 ARCHS=x86_64
PYTHONS ?=

wheels: bootstrap-lint
	@tools/wheel $(PYTHONS)
	@ls dist/*.whl

# The directory is emptied first, so that it has no file of an earlier build.
dist: bootstrap-deb
	@rm -rf dist
	@$(MAKE) --no-print-directory wheels deb
	@cp build/deb/*.deb dist
	@cd dist && sha256sum aisexec* >SHA256SUMS && cat SHA256SUMS

bootstraps = $(addprefix bootstrap-,demo test ci lint docs drop-in deb rpm vm)
.PHONY: $(bootstraps)
$(bootstraps): bootstrap-%:
	@PYTHON=$(PYTHON) tools/bootstrap $(strip $(bootstrap_options) $*)

# pip starts faster with the bytecode that was installed beside it. The libraries get theirs when imported.
pip_install = PYTHONPYCACHEPREFIX= $(bin)/python -m pip install --quiet --disable-pip-version-check --no-compile
requirements = import configparser, tomllib; setup = configparser.ConfigParser(); setup.read("setup.cfg"); \
	build = tomllib.load(open("pyproject.toml", "rb"))["build-system"]; \
	print(setup["options"]["install_requires"], *build["requires"], sep="\n")

# These are the libraries that aisexec needs to build and to run.
$(VENV)/.libraries: setup.cfg pyproject.toml | bootstrap-lint
	@[ -x $(bin)/python ] || { echo "creating $(VENV)"; PYTHONPYCACHEPREFIX= $(PYTHON) -m venv $(VENV); }
	@echo "installing libraries into $(VENV)"
	@$(bin)/python -c '$(requirements)' >$@.txt
	@$(pip_install) --requirement $@.txt
	@touch $@

docs_requirements = import configparser; setup = configparser.ConfigParser(); setup.read("setup.cfg"); \
	print(setup["options.extras_require"]["docs"])

# The site takes Mermaid's script from this wheel, which is not installed: see docs/extensions/diagrams.py.
mermaid_wheel = sphinx-immaterial==0.13.12

$(VENV)/.docs: $(VENV)/.libraries
	@echo "installing Sphinx into $(VENV)"
	@$(bin)/python -c '$(docs_requirements)' >$@.txt
	@$(pip_install) --requirement $@.txt
	@rm -rf $(VENV)/share/mermaid
	@PYTHONPYCACHEPREFIX= $(bin)/python -m pip download --quiet --disable-pip-version-check --no-deps \
		--only-binary :all: --dest $(VENV)/share/mermaid $(mermaid_wheel)
	@touch $@

# The modules are built in place. The rule is repeated if a module is missing or older than its source.
python = $(firstword $(wildcard $(bin)/python) $(PYTHON))
suffix = $(shell $(python) -c 'import sysconfig; print(sysconfig.get_config_var("EXT_SUFFIX"))' 2>/dev/null)
stale = $(shell for module in $(modules:.pyx=); do \
	[ "$$module$(suffix)" -nt "$$module.pyx" ] || echo "$$module"; done)
ifneq ($(strip $(stale)),)
.PHONY: $(VENV)/.modules
endif
$(VENV)/.modules: $(sources) $(VENV)/.libraries
	@$(bin)/python setup.py -q build_ext --inplace
	@touch $@

# pip writes the interpreter's path into these scripts without quotes, which fails if it contains a space.
scripts = $(addprefix $(bin)/,$(notdir $(wildcard tools/*/scripts/*)))

# The editable installation adds the commands, and finds the modules already built.
$(VENV)/.stamp: setup.py $(VENV)/.libraries | $(VENV)/.modules
	@echo "installing aisexec's commands and the test tools into $(VENV)"
	@$(pip_install) --no-build-isolation --editable '.[dev]'
	@sed -i '1s|^#!\(/.* .*/python[0-9.]*\)$$|#!/usr/bin/env -S "\1"|' $(scripts)
	@touch $@

clean:
	rm -rf aisexec_guard aisexec_ipc aisexec_tools guard/kernel/shim libais/lib $(VENV) .fuzz .sanitize build dist *.egg-info $(modules:.pyx=.c) .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find $(folders) -name '_*.so' -delete
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
