//! Explores the configurations and mutations that are small enough for every test run. `make prove` explores
//! all of them.

use leasehold_model::configurations::{configurations, mutation_tests};
use leasehold_model::rules::ModelMutation;
use strum::VariantArray as _;

const THREADS: usize = 2;

#[test]
fn small_configurations_keep_all_properties() {
    for config in configurations().iter().filter(|config| config.quick) {
        let outcome = config.explore(None, THREADS);
        assert!(outcome.failed.is_empty(), "{}: {:#?}", config.name, outcome.failed);
        assert!(outcome.unseen.is_empty(), "{}: never saw that {:?}", config.name, outcome.unseen);
    }
}

#[test]
fn every_mutation_has_a_configuration_that_must_find_it() {
    let tested = Vec::from_iter(mutation_tests().iter().map(|test| test.mutation));
    let untested = Vec::from_iter(ModelMutation::VARIANTS.iter().filter(|one| !tested.contains(one)));
    assert!(untested.is_empty(), "{untested:?}");
}

#[test]
fn every_mutation_of_a_small_configuration_is_found() {
    let configurations = configurations();
    for test in mutation_tests() {
        let config = configurations.iter().find(|config| config.name == test.configuration);
        let config = config.expect("the configuration exists");
        if !config.quick {
            continue;
        }
        let failed = config.explore(Some(test.mutation), THREADS).failed;
        let found = failed.iter().any(|(property, _)| *property == test.property);
        assert!(found, "{:?} in {}: {failed:#?}", test.mutation, test.configuration);
    }
}
