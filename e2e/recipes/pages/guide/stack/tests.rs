use crate::guide::PRINTED;

#[tokio::test(start_paused = true)]
async fn program_prints_the_output_of_its_chapter() {
    super::main().await.unwrap();
    let output = format!("```text\n{}\n```", PRINTED.take().join("\n"));
    let chapter = include_str!("../../../../../docs/guide/1-stack.md");
    assert!(chapter.contains(&output), "{output}");
}
