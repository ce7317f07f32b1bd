# Turns Cargo's JSON messages into the options with which rustc compiles a program against the crates of that build.
# Cargo would build the crates again for a package with other dependencies.
select(.reason == "compiler-artifact" and .target.kind == ["lib"])
| select(.target.name | IN("palisade_client", "palisade_types", "serde_json", "tokio", "tokio_postgres"))
| "--extern=\(.target.name)=\(.filenames[0])", "-Ldependency=\(.filenames[0] | sub("/[^/]*$"; ""))"
