# Reads the output of `cargo metadata`, followed by the messages of a build. Prints the options with which rustc compiles
# a test of the package $manifest against that build.
.[0] as $metadata
| ($metadata.packages[] | select(.manifest_path == $manifest) | .id) as $id
| ($metadata.resolve.nodes[] | select(.id == $id)) as $package
| map(select(.reason == "compiler-artifact" and .target.kind == ["lib"] and .profile.test == false)) as $libraries
| "-Ldependency=\($metadata.target_directory)/debug/deps",
  "--cfg=feature=\"\($package.features[])\"",
  (($id, $package.dependencies[]) as $dependency
    # A crate that a macro also uses is built a second time, with fewer features.
    | $libraries | map(select(.package_id == $dependency)) | max_by(.features | length) | values
    | "--extern=\(.target.name)=\(.filenames[0])")
