# Turns Cargo's JSON messages into the options with which rustc compiles a program against the crates of that build.
# Cargo would build the crates again for a package with other dependencies. Each crate has a folder of its own.
select(.reason == "compiler-artifact" and (.target.kind[0] | IN("lib", "proc-macro")))
| "-Ldependency=\(.filenames[0] | sub("/[^/]*$"; ""))",
  (select(.target.name | IN("palisade_client", "palisade_types", "serde_json", "tokio", "tokio_postgres"))
    | "--extern=\(.target.name)=\(.filenames[])")
