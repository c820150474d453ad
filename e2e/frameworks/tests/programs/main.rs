//! Runs the programs of `docs/frameworks.md`.

mod jsonrpsee;
mod lambda;
mod poem;

#[test]
fn page_shows_each_program_as_it_is_compiled() {
    let page = std::fs::read_to_string("../../docs/frameworks.md").unwrap();
    let blocks = page.split("```rust,ignore\n").skip(1);
    let shown: Vec<_> = blocks
        .map(|block| block.split("```").next().unwrap())
        .collect();
    let compiled = [
        include_str!("../../src/bin/lambda.rs"),
        include_str!("../../src/poem.rs"),
        include_str!("../../src/jsonrpsee.rs"),
    ];
    assert_eq!(shown, compiled);
}
