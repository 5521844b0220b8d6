//! Scripts that use the subcommands, options, exit statuses, variables and fields of the three commands.

mod adapter;
mod leasehold;
mod loadgen;
mod once;
mod scene;

type Finished = Result<(), Box<dyn std::error::Error>>;

fn main() -> Finished {
    if std::env::args().nth(1).as_deref() == Some("adapter") {
        return adapter::serve();
    }
    let scene = scene::Scene::start();
    once::check(&scene);
    loadgen::check(&scene);
    leasehold::check(&scene);
    Ok(())
}
