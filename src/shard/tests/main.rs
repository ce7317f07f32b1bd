//! A shard with the disk and the network played by the test.

mod one_node;
mod three_nodes;
