# make help lists the targets. Everything works from a fresh Debian machine as root.
.DEFAULT_GOAL := help
SHELL := /bin/bash
BIN := .venv/bin
# Every node that a test starts would compile all of the source again.
unexport PYTHONDONTWRITEBYTECODE
SLOW := slow or mariadb or browser or cluster or faults
FAST := not ($(SLOW) or image or compat or soak)
# These have targets of their own.
APART := --ignore=tests/compat --ignore=tests/kubernetes
# Three at a time on two cores, since tests wait much. tests/conftest.py puts the files in their order.
PYTEST := $(BIN)/pytest -q -n 3 --dist loadfile --no-loadscope-reorder $(APART)
# The demo needs no test tools. An environment that has them serves as it is, even without a package index.
PRODUCT := $(or $(wildcard .venv/installed),.venv/product-installed)
SOAK_SECONDS ?= 3600
PARTS = gate test-all compat debian13 newest-python mysql-test image-test kubernetes-test

.PHONY: help setup packages browser-packages container-packages fault-packages test-packages older-mariadb newer-rclone fmt lint types imports check gate test test-all test-fast upgrade-test soak crash-points release-check durations deb docs image-test kubernetes-test compat mysql-test chaos debian12 debian13 lowest newest-python fuzz fuzz-api bench demo tour screenshots reference clean

help: ## Show this list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 17

packages: ## Install MariaDB's server, client and backup tool; without apt, name what is missing
	@docker/install-packages

browser-packages:
	@docker/install-packages chromium

container-packages:
	@docker/install-packages docker-compose podman buildah runc conmon netavark aardvark-dns iptables nftables debootstrap

fault-packages:
	@docker/install-packages curl e2fsprogs haproxy nftables strace

older-mariadb:
	@docker/older-mariadb

.venv/installed: EXTRA := [dev]
.venv/installed .venv/product-installed: pyproject.toml requirements.txt .python-version
	@PYTHON=$(BIN)/python packaging/find-python &>/dev/null || { python=$$(packaging/find-python) && "$$python" -m venv --clear .venv; }
	@$(BIN)/pip install --quiet --disable-pip-version-check -c requirements.txt -e '.$(EXTRA)'
	@touch $@

.venv/docs-installed: .venv/installed
	@$(BIN)/pip install --quiet --disable-pip-version-check -c requirements.txt -e '.[docs]'
	@touch $@

setup: packages .venv/installed ## Install everything that is missing

fmt: .venv/installed ## Format the code
	@$(BIN)/ruff format src tests bench
	@$(BIN)/ruff check --fix --quiet src tests bench

lint: .venv/installed
	@$(BIN)/ruff format --check src tests bench
	@$(BIN)/ruff check src tests bench

types: .venv/installed
	@$(BIN)/mypy

imports: .venv/installed
	@$(BIN)/lint-imports

# Without bytecode, pytest's own included, each worker would compile all tests and the source for itself. The run that
# follows reports a file that cannot be collected.
build/compiled: .venv/installed
	@$(BIN)/python -m compileall -qq src || true
	@$(BIN)/pytest -qq --collect-only $(APART) >/dev/null || true
	@mkdir -p build && touch $@

test-fast: build/compiled
	@$(PYTEST) -m "$(FAST)"

newer-rclone:
	@docker/newer-rclone

# The machines of tests/service reach no package index.
.venv/wheels/complete: .venv/installed
	@$(BIN)/pip download --quiet --disable-pip-version-check -c requirements.txt --dest .venv/wheels . setuptools
	@touch $@

test-packages: older-mariadb newer-rclone .venv/wheels/complete
	@docker/install-packages chromium curl docker-compose dpkg-dev e2fsprogs haproxy lintian nftables percona-toolkit strace sysbench systemd xfsprogs

# The import contracts are among the fast tests.
check: export WOLFSCALE_HYPOTHESIS ?= brief
check: .venv/installed ## For each commit: format, lint, types, imports, fast tests with fewer examples
	@$(MAKE) --no-print-directory -j 2 types lint build/compiled
	@$(MAKE) --no-print-directory test-fast

test: ## That with all examples, and each promise on real servers and clusters; 10 minutes (ARGS for pytest)
	@$(MAKE) --no-print-directory -j 2 fault-packages .venv/installed
	@$(MAKE) --no-print-directory -j 2 types lint build/compiled
	@$(PYTEST) --durations=10 -m "essential or $(FAST)" $(ARGS)

gate: ## For each push, as .ci/run: test, docs, upgrade-test and two minutes of soak; 20 minutes
	@.ci/run

# The tests on the soak's cluster run alone, since they would starve the others.
test-all: setup test-packages build/compiled ## After a large change: the tests that `make test` leaves out (ARGS; RESUME=1 omits those that have passed)
	@$(PYTEST) --durations=10 -m "($(SLOW)) and not (essential or soak)" \
		--record-passed=build/test-all.passed $(if $(filter-out 0,$(RESUME)),--resume) $(ARGS)
	@$(if $(ARGS),,$(BIN)/pytest -q --tb=short tests/soak/test_without_replay.py tests/soak/test_overloaded_failovers.py)

release-check: ## For each release: gate, test-all, compat, debian13, newest-python, mysql-test, image-test, kubernetes-test (or PARTS)
	@.ci/steps --keep-going $(PARTS)

upgrade-test: setup ## A rolling upgrade under writers from the last release
	@$(BIN)/pytest -q --no-skips tests/compat/test_compat_upgrade.py -k "rolling and last"

soak: fault-packages setup ## All workloads under overlapping faults (SOAK_SECONDS=3600; SEED=7 repeats a run; FAULTS=kill-leader has no others)
	@docker/install-packages haproxy
	@WOLFSCALE_SEED=$(SEED) WOLFSCALE_SOAK_SECONDS=$(SOAK_SECONDS) WOLFSCALE_SOAK_FAULTS="$(FAULTS)" \
		$(BIN)/pytest -q -s --tb=short --no-skips -m soak tests/soak/test_soak.py

crash-points: fault-packages setup ## Crash at every rename, unlink and sync of some migrations; many hours (POINTS=50 SEED=7 ARGS="-k alone")
	@docker/install-packages xfsprogs
	@WOLFSCALE_SEED=$(or $(SEED),$(WOLFSCALE_SEED)) WOLFSCALE_CRASH_POINTS=$(or $(POINTS),$(WOLFSCALE_CRASH_POINTS),all) \
		$(BIN)/pytest -q -s --tb=short --no-skips \
		tests/faults/test_crash_points.py::test_crash_at_any_point_leaves_what_a_plain_server_has \
		tests/faults/test_crash_points.py::test_crash_at_any_point_of_a_generated_table_is_no_worse_than_on_a_plain_server $(ARGS)

durations: setup test-packages build/compiled ## Run the tests of test and test-all, and merge their times into tests/durations.json (ARGS)
	@$(PYTEST) --durations=10 -m "($(SLOW) or not (image or compat)) and not soak" --store-durations $(ARGS)

deb: ## Build the package for this machine's Debian or Ubuntu into dist/ (needs dpkg-dev)
	@packaging/build-deb dist

image-test: setup container-packages ## Build the container image and try the compose file (podman, debootstrap; minutes)
	@$(BIN)/pytest -q --no-skips -m image tests/containers

kubernetes-test: setup container-packages ## Install the Helm chart into a real control plane and disturb it (ARGS="-k drain"; 20 minutes)
	@docker/install-packages openssl
	@docker/with-kubernetes $(BIN)/pytest -q -x --no-skips -m image tests/kubernetes $(ARGS)

compat: setup ## Drivers and other people's test suites, through a proxy and without; upgrades from every release
	@$(BIN)/pytest -q tests/compat -m "cluster or compat"

mysql-test: setup ## An import from MySQL 8.4, which is installed with micromamba
	@docker/with-mysql $(BIN)/pytest -q --no-skips tests/compat/test_compat_mysql_source.py $(ARGS)

debian12: ## The tour and the tests that need servers on Debian 12 (ARGS="tests/proxy -k kill": only these tests)
debian13: ## The same on Debian 13
debian12 debian13:
	@docker/on-debian $(@:debian%=%) $(if $(ARGS),$(BIN)/pytest -q $(ARGS),make tour test test-all)

# Test tools are those of every day, but for import-linter, which needs a newer rich. Old libraries may warn of newer
# ones, and an old typer words its help differently.
lowest: setup ## The fast tests and the tour with the lowest versions of dependencies that pyproject.toml allows
	@mkdir -p build && $(BIN)/python -m venv --clear build/lowest
	@sed -nE '/^dependencies/,/^]/s/^ *"([A-Za-z0-9-]+)(\[.*\])?>=([0-9.]+).*/\1==\3/p' pyproject.toml > build/lowest.txt
	@build/lowest/bin/pip install --quiet --disable-pip-version-check -c build/lowest.txt -e . \
		$$(grep -iE '^(pytest|hypothesis=|mysql-replication|pyyaml|sqlalchemy|hadolint)' requirements.txt)
	@build/lowest/bin/pytest -q -n 3 --dist loadfile -W default -m "$(FAST)" \
		--deselect tests/test_imports.py::test_import_contracts_hold \
		--deselect 'tests/docs/test_reference.py::test_page_is_up_to_date[command-line.md]'
	@build/lowest/bin/wolfscale demo --tour

# conda-forge builds with old headers of Linux, so its Python lacks calls and constants that Debian's has.
newest-python: packages ## The tour on conda-forge's newest Python, which is installed with micromamba (CONDA_PYTHON=python=3.14: on another)
	@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, and run this again" >&2; exit 1; }
	@rm -rf build/newest-python
	@micromamba create --yes --quiet --prefix "$$PWD/build/newest-python" --override-channels --channel conda-forge \
		'$(or $(CONDA_PYTHON),python)' pip
	@build/newest-python/bin/python --version
	@build/newest-python/bin/python -m pip install --quiet --disable-pip-version-check --root-user-action=ignore -c requirements.txt -e .
	@build/newest-python/bin/wolfscale demo --tour $(ARGS)

chaos: setup ## Random seeds, longer runs
	@docker/install-packages nftables
	@WOLFSCALE_HYPOTHESIS=chaos $(BIN)/pytest -q -m "not (compat or image or soak)"

# SEED=7 repeats a run; each prints its own.
FUZZ_SEED = $(or $(filter-out random,$(SEED)),$$RANDOM)

fuzz: setup ## Random hostile clients against the proxy (FUZZ_SECONDS=600 SEED=random)
	@WOLFSCALE_CLIENT_FUZZ_SEED=$(FUZZ_SEED) WOLFSCALE_CLIENT_FUZZ_SECONDS=$${FUZZ_SECONDS:-600} \
		$(BIN)/pytest -q -s tests/proxy/hostile/test_fuzz_clients.py

fuzz-api: setup ## Random requests against the HTTP API of a whole cluster (FUZZ_SECONDS=600 SEED=random)
	@WOLFSCALE_API_FUZZ_SEED=$(FUZZ_SEED) WOLFSCALE_API_FUZZ_SECONDS=$${FUZZ_SECONDS:-600} \
		$(BIN)/pytest -q tests/end_to_end/test_api_access.py -k schemathesis

bench: setup ## Compare with a single MariaDB and with Galera; writes bench/RESULTS.md
	@$(BIN)/python -m bench

demo: packages $(PRODUCT) ## Start three nodes on this machine and show them until Ctrl-C (ARGS="--nodes 5 --keep")
	@$(BIN)/wolfscale demo $(ARGS)

tour: packages $(PRODUCT) ## The demo with a scripted tour: kill the leader while writers run, compare everything
	@$(BIN)/wolfscale demo --tour $(ARGS)

clean: ## Remove what the tools leave behind; the Python environment stays
	@rm -rf .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .cache build dist
	@find src tests bench -name __pycache__ -type d -prune -exec rm -rf {} +

screenshots: setup browser-packages ## Take the dashboard's pictures in docs/images, of a real cluster (five minutes)
	@docker/install-packages fonts-inter
	@$(BIN)/python -m tests.dashboard.take_screenshots

# The site gets a copy of each file outside docs/ that a page links to, such as the alert rules.
docs: .venv/docs-installed ## Build the manual as a site in build/site; a dead link or anchor fails
	@rm -rf build/docs && mkdir -p build && cp -r docs build/docs
	@grep -ohP '\]\(\.\./\K[^)#]+' docs/*.md | sort -u | xargs -r cp --parents -t build/docs
	@sed -i 's|](\.\./|](|g' build/docs/*.md
	@sed -i 's|](\.\./docs/|](../|g' build/docs/bench/RESULTS.md
	@$(BIN)/zensical build --strict --clean

reference: .venv/installed ## Write the parts of docs/ that come from the code: keys, metrics, commands, alerts
	@$(BIN)/python -m tests.docs.reference
