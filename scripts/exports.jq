# Reads rustdoc's JSON, and prints a line for each exported path: the path, and the item's public fields,
# variants and inherent functions. The module `unstable` is left out.
.index as $index
| def item: $index[tostring] // empty;

  def members:
    .inner[] | objects
    | (.kind | objects | .plain.fields[]?, .tuple[]? | values), .variants[]?, .items[]?,
      (.impls[]? | item | .inner.impl | select(.trait == null) | .items[])
    | item | .name;

  def exports($path):
    if .inner.module then
      .inner.module.items[] | item | select(.name != "unstable" and .inner.impl == null)
      | .inner.use as $use
      | if $use == null then exports("\($path)::\(.name)")
        # An item of another crate is not in the index.
        else ($index[$use.id | tostring] // {inner: {}})
          | exports(if $use.is_glob then $path else "\($path)::\($use.name)" end)
        end
    else [$path] + ([members] | sort) | join(" ")
    end;

  .root | item | exports(.name)
