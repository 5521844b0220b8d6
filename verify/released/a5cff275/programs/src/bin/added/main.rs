//! Uses what `leasehold` and the commands had in a5cff275, and not in 5b1510a7.

mod commands;
#[path = "../../../../../b795f8ed/programs/src/bin/added/scene.rs"]
mod scene;
mod service;

type Finished = Result<(), Box<dyn std::error::Error>>;

fn main() -> Finished {
    let scene = scene::Scene::start();
    tokio::runtime::Runtime::new()?.block_on(service::check(&scene.run("cat urls", 0)))?;
    commands::check(&scene);
    Ok(())
}
