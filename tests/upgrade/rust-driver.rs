//! The driver of the last release's Rust library, as a program. `.ci/prepare` compiles this file in the release's
//! `tests/process`, where the module below is.

mod clients {
    mod rust;

    pub(crate) fn serve() {
        let endpoints = std::env::var("PALISADE_ENDPOINTS").expect("the endpoints");
        let endpoints = endpoints.split(',').map(str::to_owned).collect();
        rust::serve(false, endpoints, std::io::stdin().lock(), std::io::stdout());
    }
}

fn main() {
    clients::serve();
}
