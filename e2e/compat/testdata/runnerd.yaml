# Fills the collections that are empty by default, so --print-config shows their keys.
network:
  policies:
    name:
      allow: ["packages.example:80"]
      headers: [{host: "packages.example:80", name: Authorization, value_file: /etc/skerry/header}]
      secrets: [{env: TOKEN, value_file: /etc/skerry/secret}]
