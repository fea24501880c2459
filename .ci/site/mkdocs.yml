# `make docs` builds this site. hooks.py adds the navigation and the pages from outside docs.
site_name: Holdfast
docs_dir: ../../docs
site_dir: ../../bin/site
exclude_docs: |
  /deploy/
  /examples/*/
strict: true
validation:
  absolute_links: warn
  anchors: warn
  omitted_files: ignore
  unrecognized_links: warn
use_directory_urls: false
hooks: [hooks.py]
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.tabs, search.highlight]
extra:
  homepage: index.html
extra_css: [site.css]
markdown_extensions:
  - md_in_html
  - mdx_truly_sane_lists
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../../clients/python/src]
          options:
            filters: ["!^_", "^__(init|call)__$"]
            inherited_members: true
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
