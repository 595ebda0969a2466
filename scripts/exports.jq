# Reads rustdoc's JSON of all crates, and prints the list of exports. `$recorded` is the list so far.
# A line has a path, and that item's public fields, variants and inherent functions.
# The module `unstable` is left out.
(map({key: .index[.root | tostring].name, value: .}) | from_entries) as $crates
| ([$crates[] | .paths | to_entries[] | select(.value.crate_id == 0)
    | {key: (.value | [.kind] + .path | join(" ")), value: .key}] | from_entries) as $ids
| ([$recorded | split("\n")[] | split(" ") | select(.[0] == "promised")
    | .[1], "\(.[1]) \(.[2:][])" | {key: ., value: true}] | from_entries) as $promised

| def item($crate): $crates[$crate].index[tostring] // empty | .crate = $crate;
  def is_hidden: .attrs | tostring | contains("doc(hidden)");

  # The item that a `use` names. The client's modules are listed once, under the client.
  def target:
    .crate as $crate | .inner.use.id
    | item($crate)
      // ($crates[$crate].paths[tostring] | values
          | select($crate != "aqueduct" or (.path[0] | IN("aqueduct_client", "aqueduct_types") | not))
          | .path[0] as $home | $ids[[.kind] + .path | join(" ")] | values | item($home))
      // {inner: {}};

  def members:
    .crate as $crate | .inner[] | objects
    | ((.kind | objects | .plain.fields[]?, .tuple[]? | values), .variants[]?, .items[]? | item($crate)),
      (.impls[]? | item($crate) | .attrs as $outer | .inner.impl | select(.trait == null)
       | .items[] | item($crate) | .attrs += $outer);

  def status($name; $hidden): if $hidden and ($promised[$name] | not) then "internal" else "promised" end;

  def exports($path; $in_hidden):
    ($in_hidden or is_hidden) as $hidden
    | if .inner.module then
        .crate as $crate | .inner.module.items[] | item($crate)
        | select(.name != "unstable" and .inner.impl == null)
        | .inner.use as $use
        | if $use == null then exports("\($path)::\(.name)"; $hidden)
          else ($hidden or is_hidden) as $hidden
            | target | exports(if $use.is_glob then $path else "\($path)::\($use.name)" end; $hidden)
          end
      else {$path, status: status($path; $hidden)},
        (members | {$path, name, status: status("\($path) \(.name)"; $hidden or is_hidden)})
      end;

  [("aqueduct", "aqueduct_client") as $crate | $crates[$crate].root | item($crate) | exports($crate; false)]
  | (($promised | keys) - map([.path, .name | values] | join(" "))) as $lost
  | if $lost != [] then
      "exports: these are promised, so keep them in a compat file:\n\($lost | join("\n"))\n" | halt_error(1)
    else . end
  | "# Written by scripts/exports. Later releases keep what is `promised`. What is `internal` is hidden from",
    "# the documentation, and may change in any release.",
    (group_by([.status == "internal", .path])[] | [.[0].status, .[0].path] + (map(.name | values) | unique) | join(" "))
