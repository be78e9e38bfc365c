# `make docs` builds the manual with Zensical. The site loads nothing from other hosts.
site_name: WolfScale
site_description: MariaDB on several machines, with automatic failover and one address
docs_dir: build/docs # the Makefile's copy of docs/
site_dir: build/site
use_directory_urls: false

theme:
  font: false # the theme's own fonts come from Google
  icon:
    logo: lucide/database
  features: [content.code.copy, navigation.footer, navigation.sections, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default }
    - { media: "(prefers-color-scheme: dark)", scheme: slate }

markdown_extensions:
  - tables
  - pymdownx.superfences
  - toc: { permalink: true }

nav:
  - index.md
  - Start:
      - install.md
      - first-cluster.md
      - existing-server.md
      - import.md
      - import-check.md
      - import-finish.md
      - import-dump.md
      - containers.md
      - kubernetes.md
      - guarantees.md
      - checklist.md
  - Applications:
      - connecting.md
      - differences.md
      - consistency.md
      - transaction-reads.md
      - transaction-replay.md
      - routing.md
      - refused.md
      - migrations.md
      - sessions.md
      - accounts.md
      - ids.md
      - http.md
  - Operation:
      - operations.md
      - backup.md
      - second-site.md
      - upgrades.md
      - security.md
      - sizing.md
      - undo.md
      - failover.md
      - slow-members.md
      - monitoring.md
      - metrics.md
      - troubleshooting.md
      - verify.md
      - clones.md
      - outside-replicas.md
  - Reference:
      - configuration.md
      - command-line.md
      - errors.md
      - python.md
      - import-mending.md
  - Background:
      - how-it-works.md
      - comparison.md
      - performance.md
