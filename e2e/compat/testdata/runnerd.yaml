# Fills the collections that are empty by default, so --print-config shows their keys.
network:
  policies:
    name:
      allow: ["packages.example:80"]
      headers: [{host: "packages.example:80", name: Authorization, value_file: /etc/skerry/header}]
      secrets: [{env: TOKEN, value_file: /etc/skerry/secret}]
tools:
  model: {url: "http://model.example/v1", name: name, other_names: [other]}
  http_request: {allow: ["api.example:443"]}
  web_fetch: {allow: ["pages.example:443"]}
  web_search: [{provider: searxng, url: "http://search.example"}]
  sources:
    name:
      command: [/usr/bin/true]
      secrets: [{env: TOKEN, value_file: /etc/skerry/secret}]
images:
  registries:
    name: {mirrors: [cache.example]}
volumes:
  name: {path: /srv/reference, projects: [name]}
projects:
  name: {user: nobody}
