//! The Debian package, the container image and the manifests.

mod deploy;
mod image;
mod manifests;
mod postinst;
