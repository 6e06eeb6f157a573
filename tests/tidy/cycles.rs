//! Finds import cycles between files, which make them impossible to read or change separately.

use crate::source::{Import, Source};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The folders with the sources of a crate.
const CRATES: [&str; 4] = ["src/", "cli/src/", "benches/src/", "engines/etcd/src/"];

/// Fails if there is a cycle, and lists its imports.
pub(crate) fn check(sources: &[Source<'_>]) {
    let found: Vec<_> = cycles(sources).iter().map(Cycle::describe).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

/// The files of a cycle, and the imports between them.
pub(crate) struct Cycle<'a> {
    pub(crate) files: Vec<&'a str>,
    imports: Vec<String>,
}

impl Cycle<'_> {
    fn describe(&self) -> String {
        format!(
            "these files import each other: move what both sides need to a file below them, or let \
             the caller pass it in\n  {}\n",
            self.imports.join("\n  ")
        )
    }
}

/// All cycles, ordered by the names of their files.
pub(crate) fn cycles<'a>(sources: &[Source<'a>]) -> Vec<Cycle<'a>> {
    let mut found = Vec::new();
    for root in CRATES {
        let tree = ModuleTree::new(root, sources);
        let imports = tree.imports();
        let mut left: BTreeSet<&str> = imports.keys().copied().collect();
        while let Some(file) = left.pop_first() {
            let leads_back = |other: &&str| reachable(&imports, other).contains(file);
            let ahead = reachable(&imports, file);
            let mut files: Vec<_> = ahead.into_iter().filter(leads_back).collect();
            if files.is_empty() {
                continue;
            }
            files.sort_unstable();
            left.retain(|other| !files.contains(other));
            let between = files.iter().flat_map(|from| {
                let inside = imports[from].iter().filter(|(to, _)| files.contains(to));
                inside.map(move |(to, names)| {
                    let names: Vec<&str> = names.iter().map(String::as_str).collect();
                    format!("{from} takes from {to}: {}", names.join(", "))
                })
            });
            let imports = between.collect();
            found.push(Cycle { files, imports });
        }
    }
    found
}

/// For each file, the files that it imports from, with the imported names.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<&'a str, BTreeSet<String>>>;

/// The files that are reachable from a file. It includes the file itself only if it is in a cycle.
fn reachable<'a>(imports: &Imports<'a>, from: &str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut open = vec![from];
    while let Some(file) = open.pop() {
        for to in imports.get(file).into_iter().flat_map(BTreeMap::keys) {
            if found.insert(*to) {
                open.push(to);
            }
        }
    }
    found
}

/// Whether `file` is the module of `other`, or an ancestor of it.
fn is_ancestor(file: &str, other: &str) -> bool {
    let folder = file
        .trim_end_matches(".rs")
        .trim_end_matches("/mod")
        .trim_end_matches("/lib");
    file == other
        || other
            .strip_prefix(folder)
            .is_some_and(|rest| rest.starts_with('/'))
}

/// The modules of a crate that are files, each by its path from the root: `log::file`.
struct ModuleTree<'s, 'a> {
    modules: BTreeMap<String, Module<'s, 'a>>,
}

struct Module<'s, 'a> {
    source: &'s Source<'a>,
    items: HashSet<&'a str>,
    /// Its imports, with their local names.
    imports: Vec<Import>,
}

impl<'s, 'a> ModuleTree<'s, 'a> {
    fn new(root: &str, sources: &'s [Source<'a>]) -> Self {
        let files = sources
            .iter()
            .filter(|source| !source.path.ends_with("tests.rs"));
        let modules = files.filter_map(|source| {
            let path = source.path.strip_prefix(root)?.strip_suffix(".rs")?;
            let mut path: Vec<&str> = path.split('/').collect();
            if matches!(path.last(), Some(&("mod" | "lib"))) {
                path.pop();
            }
            let mut imports = source.imports();
            imports.retain(|import| !source.in_test_item(import.line));
            let items = source.items();
            let module = Module {
                source,
                items,
                imports,
            };
            Some((path.join("::"), module))
        });
        Self {
            modules: modules.collect(),
        }
    }

    /// The imports between files. Unit tests and re-exports do not count, nor do imports from
    /// ancestor modules: a parent holds what its children share.
    fn imports(&self) -> Imports<'a> {
        let mut found = Imports::new();
        for (path, module) in &self.modules {
            let source = module.source;
            let passed_on = module.imports.iter().filter(|import| import.is_public);
            let passed_on: HashSet<_> = passed_on.map(|import| import.line).collect();
            let from = found.entry(source.path).or_default();
            for (line, named) in source.paths() {
                let mut segments: Vec<&str> = named.split("::").collect();
                // These lead to the file itself.
                for segment in segments.iter_mut().take(source.depth(line)) {
                    if *segment == "super" {
                        *segment = "self";
                    }
                }
                if (segments.len() == 1 && module.import(&named).is_none())
                    || source.in_test_item(line)
                    || passed_on.contains(&line)
                {
                    continue;
                }
                if let Some((file, item)) = self.find(path, &segments, 0)
                    && !is_ancestor(file, source.path)
                {
                    from.entry(file).or_default().insert(item);
                }
            }
        }
        found
    }

    /// Resolves a path from a module to the defining file and the item's name there. Returns `None`
    /// for modules and for items of other crates.
    fn find(&self, from: &str, named: &[&str], followed: usize) -> Option<(&'a str, String)> {
        let mut at: Vec<&str> = from.split("::").filter(|name| !name.is_empty()).collect();
        let mut rest = named;
        while let [first, after @ ..] = rest {
            match *first {
                "crate" => at.clear(),
                "self" => {}
                "super" => drop(at.pop()),
                child => {
                    at.push(child);
                    if !self.modules.contains_key(&at.join("::")) {
                        at.pop();
                        break;
                    }
                }
            }
            rest = after;
        }
        let at = at.join("::");
        let item = *rest.first()?;
        let module = self.modules.get(&at)?;
        if module.items.contains(item) {
            return Some((module.source.path, item.to_owned()));
        }
        // Bounds the recursion if modules re-export a name from each other.
        if let Some(import) = module.import(item)
            && followed < 8
        {
            let target = import.path.split("::").chain(rest[1..].iter().copied());
            return self.find(&at, &target.collect::<Vec<_>>(), followed + 1);
        }
        // An item that a macro defines.
        (rest.len() < named.len()).then(|| (module.source.path, item.to_owned()))
    }
}

impl Module<'_, '_> {
    fn import(&self, name: &str) -> Option<&Import> {
        self.imports.iter().find(|import| import.name == name)
    }
}
