# The settings of the manual's site. build.py adds the pages and the navigation.
site_name: Skerry
strict: true
validation:
  anchors: warn
  unrecognized_links: warn
  absolute_links: warn
theme:
  name: material
  # The theme would load its fonts from another host.
  font: false
  icon:
    logo: material/lighthouse
  features: [navigation.tabs, navigation.sections, navigation.indexes, navigation.footer, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey, accent: blue}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey, accent: blue}
extra_css: [site.css]
extra_javascript: [search.js]
extra:
  generator: false
  # Search needs this script when the site is opened as files. Without a copy, the theme would load it from another host.
  polyfills: [iframe-worker.js]
plugins:
  - search:
      # Keys and flags are split into words, so that min_free finds store.min_free. Each Chinese character is a word.
      separator: '[\s\-,:;!=\[\]()"`/|，。：；、（）]+|\.(?!\d)|(?=[\u4e00-\u9fff])'
      # By default, one word of a title outweighs all words of a pasted error message.
      fields: {title: {boost: 4}}
  - offline
markdown_extensions:
  - tables
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub, which errors and alerts name.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
