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
  - Decide:
      - how-it-works.md
      - guarantees.md
      - comparison.md
  - Set up:
      - install.md
      - containers.md
      - import.md
  - Develop:
      - connecting.md
      - consistency.md
      - migrations.md
  - Operate:
      - security.md
      - operations.md
      - backup.md
      - monitoring.md
      - troubleshooting.md
  - Reference for developers:
      - differences.md
      - refused.md
      - routing.md
      - errors.md
      - http.md
      - python.md
  - Reference for operators:
      - configuration.md
      - command-line.md
      - alerts.md
      - metrics.md
      - import-check.md
      - outside-replicas.md
      - audit.md
