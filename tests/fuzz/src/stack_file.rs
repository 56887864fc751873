//! Reads bytes as the files of a stack.

use std::collections::BTreeSet;
use swarm_stack::{EnvVariables, Inputs, Source, decode, read_env, read_stack};

/// Separates the files in one input.
const NEXT_FILE: u8 = b'@';

/// The first file is the stack file, and the last one is also `.env`. A path that ends with a digit names the file with that number.
pub fn stack_file(bytes: &[u8]) {
    let files: Vec<&[u8]> = bytes.split(|byte| *byte == NEXT_FILE).collect();
    let (Some(Ok(text)), Some(env)) = (files.first().map(|first| decode(first)), files.last()) else {
        return;
    };
    let mut variables = EnvVariables::default();
    // The stack is also read if its `.env` is invalid.
    let _ = read_env(env, &|_| None, &mut variables);
    let file = |path: &str| files.get(path.chars().last()?.to_digit(10)? as usize);
    let inputs = Inputs {
        stack: "shop",
        files: vec![Source { name: "0".into(), text }],
        variables: &|name| variables.values.get(name).cloned(),
        read: &|path| file(path).map(|data| data.to_vec()).ok_or_else(|| "no such file".into()),
        exists: &|path| file(path).is_some(),
        absolute: &|path| format!("/{path}"),
    };
    let (sources, problems) = match read_stack(&inputs) {
        Ok(stack) => {
            let mut later: BTreeSet<&String> = stack.services.iter().map(|service| &service.key).collect();
            assert!(
                !later.is_empty() && later.len() == stack.services.len(),
                "services are missing or repeated"
            );
            for service in &stack.services {
                assert!(service.depends_on.iter().all(|one| !later.contains(&one.service)), "wrong order");
                assert!(!stack.inactive_services.contains(&service.name), "an inactive service is deployed");
                later.remove(&service.key);
            }
            (stack.sources, stack.notes)
        }
        Err((sources, errors)) => {
            assert!(!errors.is_empty(), "the stack is rejected without a reason");
            (sources, errors)
        }
    };
    for problem in problems {
        assert!(problem.at.file < sources.len() && problem.at.line > 0, "no position: {problem:?}");
    }
}
