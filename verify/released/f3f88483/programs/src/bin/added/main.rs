//! Uses what `leasehold`, `leasehold-once` and the commands had in f3f88483, and not in b795f8ed.

mod commands;
#[path = "../../../../../b795f8ed/programs/src/bin/added/scene.rs"]
mod scene;
mod settings;

type Finished = Result<(), Box<dyn std::error::Error>>;

fn main() -> Finished {
    let scene = scene::Scene::start();
    tokio::runtime::Runtime::new()?.block_on(settings::check(&scene.run("cat urls", 0)))?;
    commands::check(&scene);
    Ok(())
}
