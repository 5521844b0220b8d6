//! Uses what `leasehold` and the commands had in b795f8ed, and not in b4c5016. `leasehold-once` got nothing new.

mod adapter;
mod commands;
mod leases;
mod scene;
mod sets;

type Finished = Result<(), Box<dyn std::error::Error>>;

fn main() -> Finished {
    if std::env::args().nth(1).as_deref() == Some("adapter") {
        return adapter::serve();
    }
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(leases::check())?;
    let scene = scene::Scene::start();
    runtime.block_on(sets::check(&scene.run("cat urls", 0)))?;
    commands::check(&scene);
    Ok(())
}
