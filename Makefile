# make demo        run three nodes on this machine: the ring forms, splits and heals
# make quick       unit tests; needs no root
# make test        tests of every feature; as root also with real nodes in network namespaces
# make test-long   the timing tests and long simulations, which `make test` leaves out
# make test-matrix the remaining combinations of scenarios, transports, nodes and planted faults
# make test-all    `make test`, `make test-long` and `make test-matrix`
# make test-vm     DRBD, GFS2, watchdogs, RDMA and power cuts in virtual machines (root; many minutes)
# make coverage    line coverage, also as HTML in build/coverage/html
# make lint        ruff and mypy --strict
# make sim         ten thousand simulated clusters, and large rings (minutes)
# make promises    check that each checker finds the mutations listed for it (minutes)
# make model       check the model of the ledger with spin (minutes)
# make fuzz        run atheris on every decoder of external input (a minute each)
# make sanitize    test the compiled modules with AddressSanitizer and UndefinedBehaviorSanitizer
# make bench       compare throughput, latency and CPU use with corosync (root; half an hour)
# make quorum      compare every quorum feature with corosync nodes and corosync-vqsim (root; hours)
# make soak        check that a mixed ring stays stable on faulty links (root; an hour)
# make neighbours  test mixed clusters with other corosync versions (root; minutes)
# make drop-in     test with Pacemaker, pcs, crmsh and the Debian package (root; many minutes)
# make libais      build the C library in libais/lib
# make examples    build the example programs in build/examples
# make install     install into PREFIX (/usr/local) below DESTDIR; `make uninstall` removes it
# make deb         build a Debian package in build/deb
# make rpm         build an RPM package in build/rpm
# make wheels      build x86-64 and arm64 wheels in dist/, for each installed Python from 3.11 on
# Each target first installs what it needs: system packages (as root), then a Python environment in .venv.

PYTHON ?= python3
VENV ?= .venv
# Without cached bytecode a node takes three times as long to start, and the tests start hundreds.
export PYTHONDONTWRITEBYTECODE =
export PYTHONPYCACHEPREFIX ?= $(CURDIR)/build/pycache
bin = $(VENV)/bin
# The compiled modules, found in the same way as in setup.py.
modules = $(sort $(shell find ipc aisexec -name '_*.pyx'))
sources = setup.cfg setup.py pyproject.toml $(modules) $(sort $(shell find ipc aisexec -name '*.pxd')) \
	$(wildcard ipc/*.h) ipc/guard.c ipc/ring.c ipc/ring_files.c ipc/semaphore.c

library = libais/lib/libais.so.1
library_sources = $(wildcard libais/src/* libais/ocf/*.c libais/include/*.h libais/include/*/*.h ipc/*.h \
	ipc/layouts/*.py) ipc/guard.c ipc/ring.c ipc/ring_files.c ipc/semaphore.c

.PHONY: demo quick test test-long test-matrix test-all coverage sim promises model fuzz sanitize bench quorum \
	test-vm libais examples lint drop-in soak neighbours install uninstall deb rpm wheels clean

# Arguments for pytest, as in: make test TESTS="tests/unit -k ring"
TESTS ?=
# Tests with real nodes mostly wait, so there are more workers than cores: see tests/harness/scheduling.py.
WORKERS ?= 5
parallel = -n $(1) --dist loadgroup --no-loadscope-reorder

demo: bootstrap-demo $(VENV)/.stamp
	@$(bin)/python -m aisexec_tools.demo.command

quick: bootstrap-lint $(VENV)/.stamp $(library)
	@$(bin)/python -m pytest -q --quick $(call parallel,2)

test: bootstrap-test $(VENV)/.stamp $(library)
	@$(bin)/python -m pytest $(or $(strip $(TESTS)),$(call parallel,$(WORKERS)))

test-long: bootstrap-test $(VENV)/.stamp $(library)
	@$(bin)/python -m pytest --all -m "more and not matrix" $(or $(strip $(TESTS)),$(call parallel,4))

test-matrix: bootstrap-test $(VENV)/.stamp $(library)
	@$(bin)/python -m pytest --all -m matrix $(or $(strip $(TESTS)),$(call parallel,2))

test-all: test
	@$(MAKE) --no-print-directory test-long
	@$(MAKE) --no-print-directory test-matrix

# Arguments for pytest, as in: make test-vm VM="tests/vm/test_lab.py -x"
VM ?= tests/vm

test-vm: bootstrap-vm bootstrap-deb $(VENV)/.stamp
	@$(bin)/python -m tests.vm.image
	@$(bin)/python -m pytest $(VM)

# Only the test processes are traced. Tests with real nodes would add nothing, so they are left out.
coverage: bootstrap-lint $(VENV)/.stamp $(library)
	@mkdir -p build/coverage
	@$(bin)/python -m pytest -q --cov --cov-report=term --cov-report=html:build/coverage/html --timeout 600 \
		$(or $(strip $(TESTS)),$(call parallel,2) tests/unit tests/golden tests/wire tests/fuzz tests/sim)

# Example: make sim SEEDS=20000-30000
SEEDS ?= 10000
# Seeds for the profile `services`: the default seeds rarely exercise the AIS services.
SERVICE_SEEDS ?= 4000

sim: bootstrap-lint $(VENV)/.stamp
	$(bin)/aisexec-sim --seeds $(SEEDS) --jobs $$(nproc)
	$(bin)/aisexec-sim --seeds $(SERVICE_SEEDS) --profile services --jobs $$(nproc)
	$(bin)/python -m aisexec_tools.sim.cluster.large 32 64

promises: bootstrap-lint $(VENV)/.stamp
	@$(bin)/python -m pytest --all $(call parallel,3) tests/sim/test_promises.py tests/sim/test_mutations.py

model: bootstrap-test $(VENV)/.stamp
	@$(bin)/python -m pytest --all $(call parallel,2) tests/model

# Example: make fuzz SECONDS=600 TARGETS="totem_recovery ipc_server"
SECONDS ?= 60
TARGETS ?=

fuzz: bootstrap-lint $(VENV)/.stamp
	@$(bin)/python -c "import atheris" 2>/dev/null || \
		$(bin)/python -m pip install --quiet --disable-pip-version-check --editable '.[dev,fuzz]'
	$(bin)/python -m tests.fuzz.run --seconds $(SECONDS) $(TARGETS)

programs = $(filter-out testamf,$(basename $(notdir $(wildcard libais/examples/*.c)))) $(addprefix testamf,1 2 3 4 5 6)
compile = $(CC) -O2 $$($(bin)/python -m libais --cflags) -o $@ $< $$($(bin)/python -m libais --libs) -pthread

examples: libais $(addprefix build/examples/,$(programs))

build/examples/%: libais/examples/%.c $(wildcard libais/examples/*.h) $(library)
	@mkdir -p $(@D)
	$(compile)

build/examples/testamf%: libais/examples/testamf.c $(wildcard libais/examples/*.h) $(library)
	@mkdir -p $(@D)
	$(compile) -DNUMBER=$*

# Arguments for pytest, as in: make sanitize SANITIZE="tests/unit -k twin"
SANITIZE ?=

sanitize: bootstrap-lint $(VENV)/.stamp
	$(bin)/python -m tests.sanitize $(SANITIZE)

# Example: make bench BENCH="--quick --only one latency"
BENCH ?=

bench: bootstrap-test $(VENV)/.stamp
	$(bin)/python -m tests.bench $(BENCH)

# Example: make quorum VQSIM=2000 FEATURE=device
VQSIM ?= 600
FEATURE ?= 1

quorum: bootstrap-test $(VENV)/.stamp
	AISEXEC_VQSIM=$(VQSIM) AISEXEC_QUORUM_MATRIX=$(FEATURE) $(bin)/python -m pytest -q tests/quorum

libais: bootstrap-lint $(VENV)/.stamp $(library)

# Installing into .venv builds the library too. This rule rebuilds it quickly after a change.
$(library): $(library_sources) | $(VENV)/.stamp
	@$(bin)/python setup.py -q build_libais

lint: bootstrap-lint $(VENV)/.stamp
	$(bin)/ruff check .
	$(bin)/mypy

# Arguments for pytest, as in: make drop-in DROP_IN="tests/drop_in/test_qdevice.py"
DROP_IN ?= tests/drop_in

drop-in: bootstrap-drop-in bootstrap-deb $(VENV)/.stamp
	$(bin)/python -m pytest --timeout 300 $(DROP_IN)

# Example: make install PREFIX=/usr DESTDIR=/tmp/image; see tools/install.
PREFIX ?= /usr/local

install: bootstrap-lint
	@PYTHON=$(PYTHON) PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) tools/install

uninstall:
	@PYTHON=$(PYTHON) PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) tools/install remove

# Example: make soak MINUTES=10 MIX=aaa MODE=active
MINUTES ?= 60
MIX ?= sasa
MODE ?= passive

soak: bootstrap-test $(VENV)/.stamp
	$(bin)/python -m tests.soak --minutes $(MINUTES) --mix $(MIX) --mode $(MODE)

neighbours: bootstrap-test $(VENV)/.stamp
	$(bin)/python -m tests.drop_in.neighbours

# Packages are built from a copy, so that they contain no build products of this checkout and leave none.
copy_sources = tar -c --exclude='*.so' --exclude='_*.c' --exclude=__pycache__ --exclude=.venv \
	--exclude=./libais/lib --exclude=./build --exclude=./.git --exclude='./.*' .

deb: bootstrap-deb
	@rm -rf build/deb && mkdir -p build/deb/source
	@$(copy_sources) | tar -x -C build/deb/source
	@debian/make-changelog >build/deb/source/debian/changelog
	@cd build/deb/source && dpkg-buildpackage --build=binary --no-sign
	@ls build/deb/*.deb

rpm: bootstrap-rpm
	@rm -rf build/rpm && mkdir -p build/rpm/source
	@$(copy_sources) | tar -x -C build/rpm/source
	@rpmbuild -bb --nodeps --define "_topdir $(CURDIR)/build/rpm" --define "sources $(CURDIR)/build/rpm/source" \
		--define "version_of_sources $$(sed -n 's/^VERSION.*"\(.*\)"$$/\1/p' aisexec/version.py)" \
		--define "_builddir $(CURDIR)/build/rpm/source" rpm/aisexec.spec
	@find build/rpm/RPMS -name '*.rpm'

wheels: bootstrap-lint
	@tools/wheel
	@ls dist/*.whl

.PHONY: bootstrap-demo bootstrap-test bootstrap-lint bootstrap-drop-in bootstrap-deb bootstrap-rpm bootstrap-vm
bootstrap-demo bootstrap-test bootstrap-lint bootstrap-drop-in bootstrap-deb bootstrap-rpm bootstrap-vm: bootstrap-%:
	@PYTHON=$(PYTHON) tools/bootstrap $*

# The editable installation builds the compiled modules in place. It is repeated if a module is missing or
# older than its source.
python = $(firstword $(wildcard $(bin)/python) $(PYTHON))
suffix = $(shell $(python) -c 'import sysconfig; print(sysconfig.get_config_var("EXT_SUFFIX"))' 2>/dev/null)
stale = $(shell for module in $(modules:.pyx=); do \
	[ "$$module$(suffix)" -nt "$$module.pyx" ] || echo "$$module"; done)
ifneq ($(strip $(stale)),)
.PHONY: $(VENV)/.stamp
endif
$(VENV)/.stamp: $(sources) Makefile | bootstrap-lint
	@echo "setting up $(VENV)"
	@[ -x $(bin)/python ] || $(PYTHON) -m venv $(VENV)
	@$(bin)/python -m pip install --quiet --disable-pip-version-check --editable '.[dev]'
	@touch $@

clean:
	rm -rf aisexec_guard aisexec_ipc libais/lib $(VENV) .fuzz .sanitize build dist *.egg-info $(modules:.pyx=.c) .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find ipc aisexec -name '_*.so' -delete
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
