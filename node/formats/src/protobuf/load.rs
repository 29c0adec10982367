//! Parses a file and links it with its imports, which are never read from a disk or a network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::repair::{self, Repair, Symbols};
use super::structure::{self, Extensions, MESSAGE_DEPTH_MAX};
use super::undeclared::Undeclared;
use super::{builtin, scan};
use crate::binary::{Input, NAME_BYTES_MAX};
use crate::dependency::Dependency;

/// Limit of the chains of public imports that start at one file. The linker follows each chain.
const PUBLIC_CHAINS_MAX: usize = 1000;
/// Limit of the direct and indirect imports, of which any number could be missing.
const FILES_MAX: usize = 1000;
const NAME_FIELD: u32 = 1;
const SOURCE_CODE_INFO_FIELD: u64 = 9;

/// The definitions that need no import.
static BUILT_IN: LazyLock<Symbols> = LazyLock::new(|| {
    let loader = Loader::new(&[], Repair::None).expect("it has no references to parse");
    let mut symbols = Symbols::default();
    for name in builtin::implicit() {
        symbols.add(&name, &loader.find(&name).expect("built-in files are valid").file);
    }
    symbols
});

pub(super) struct Loader<'a> {
    dependencies: &'a [Dependency<'a>],
    /// The imported files, without the root.
    pool: DescriptorPool,
    extensions: Extensions,
    /// The number of chains of public imports from each file; `None` while it is being loaded.
    chains: BTreeMap<String, Option<usize>>,
    repair: Repair,
    /// The definitions of all references and built-in files; empty if nothing is repaired.
    known: Symbols,
}

struct Unlinked {
    file: FileDescriptorProto,
    /// The bytes of a base64 descriptor. Unlike `file`, they have its custom options.
    encoded: Option<Vec<u8>>,
}

impl<'a> Loader<'a> {
    pub(super) fn new(dependencies: &'a [Dependency<'a>], repair: Repair) -> Result<Self, String> {
        let (extensions, chains, known) = Default::default();
        let pool = DescriptorPool::new();
        let mut loader = Self { dependencies, pool, extensions, chains, repair, known };
        if repair != Repair::None {
            loader.known.clone_from(&BUILT_IN);
            for Dependency { name, .. } in dependencies {
                let found = loader.find(name)?;
                loader.known.add(name, &found.file);
            }
        }
        Ok(loader)
    }

    fn adapt(&self, unlinked: &mut Unlinked) -> Result<(), String> {
        if self.repair == Repair::None {
            return Ok(());
        }
        // This bounds the full names that the repair builds.
        structure::check(&unlinked.file, unlinked.encoded.is_none(), &mut Extensions::new())?;
        if self.repair == Repair::Structure {
            unlinked.encoded = None;
        }
        if unlinked.encoded.is_none() {
            repair::resolve_names(&mut unlinked.file, &self.known);
        }
        if self.repair == Repair::Structure {
            repair::reduce(&mut unlinked.file);
        }
        Ok(())
    }

    /// Links `text` in a pool of its own. Further calls reuse the imports.
    pub(super) fn root(&mut self, text: &str) -> Result<(FileDescriptor, Undeclared), String> {
        // Confluent's clients use the same name.
        let mut name = "default".to_owned();
        while self.dependencies.iter().any(|dependency| dependency.name == name) {
            name.push('_');
        }
        let mut root = Unlinked::parse(&name, text)?;
        self.adapt(&mut root)?;
        self.import_all(&root.file)?;
        let mut pool = self.pool.clone();
        let undeclared = root.link(&mut pool, &mut self.extensions.clone())?;
        let file = pool.get_file_by_name(&name).ok_or("the file was not linked")?;
        Ok((file, undeclared))
    }

    /// Loads the imports of `file`, and returns the number of its chains of public imports.
    fn import_all(&mut self, file: &FileDescriptorProto) -> Result<usize, String> {
        if file.public_dependency.len() + file.weak_dependency.len() > file.dependency.len() {
            return Err("the descriptor marks an import twice".to_owned());
        }
        let mut seen = BTreeSet::new();
        let mut chains = 1;
        for (index, name) in (0..).zip(&file.dependency) {
            if !seen.insert(name) {
                return Err(format!("{name:?} is imported twice"));
            }
            let imported = self.import(name)?;
            if file.public_dependency.contains(&index) {
                chains += imported;
            }
        }
        if chains > PUBLIC_CHAINS_MAX {
            return Err(format!("public imports form more than {PUBLIC_CHAINS_MAX} chains"));
        }
        Ok(chains)
    }

    fn import(&mut self, name: &str) -> Result<usize, String> {
        if let Some(chains) = self.chains.get(name) {
            return chains.ok_or_else(|| format!("{name:?} imports itself"));
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(format!("the name of an import exceeds {NAME_BYTES_MAX} bytes"));
        }
        self.chains.insert(name.to_owned(), None);
        let in_import = |reason| format!("import {name:?}: {reason}");
        if self.chains.len() > FILES_MAX {
            return Err(format!("it imports more than {FILES_MAX} files"));
        }
        let mut unlinked = self.find(name).map_err(in_import)?;
        self.adapt(&mut unlinked).map_err(in_import)?;
        self.import_all(&unlinked.file)?;
        unlinked.inherit_public_imports(&self.pool);
        let chains = self.import_all(&unlinked.file)?;
        unlinked.link(&mut self.pool, &mut self.extensions).map_err(in_import)?;
        self.chains.insert(name.to_owned(), Some(chains));
        Ok(chains)
    }

    fn find(&self, name: &str) -> Result<Box<Unlinked>, String> {
        // The bundled files win over references, because the linker relies on their definitions.
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            let file = FileDescriptorProto { source_code_info: None, ..file.into() };
            return Ok(Box::new(Unlinked { file, encoded: None }));
        }
        if let Some(dependency) = self.dependencies.iter().rfind(|found| found.name == name) {
            return Unlinked::parse(name, dependency.text);
        }
        match builtin::source(name) {
            Some(source) => Unlinked::parse(name, &source),
            None if self.repair == Repair::None => {
                Err("not found; add a reference with this name".to_owned())
            }
            // Confluent needs an import only for its types, so a missing one counts as empty.
            None => {
                let file = FileDescriptorProto { name: Some(name.into()), ..Default::default() };
                Ok(Box::new(Unlinked { file, encoded: None }))
            }
        }
    }
}

impl Unlinked {
    /// The result is boxed to keep the frames of a long chain of imports small.
    fn parse(name: &str, text: &str) -> Result<Box<Self>, String> {
        if let Ok(bytes) = STANDARD.decode(text.trim())
            && let Some(encoded) = renamed(&bytes, name)
        {
            let file = FileDescriptorProto::decode(encoded.as_slice())
                .map_err(|error| format!("invalid file descriptor: {error}"))?;
            return Ok(Box::new(Self { file, encoded: Some(encoded) }));
        }
        scan::check(text)?;
        // Only the debug form has the line and column.
        let file = File::from_source(name, &scan::with_full_ranges(text)).map_err(|error| {
            let reason = format!("{error:?}").replace(
                "reached maximum recursion limit for nested messages",
                &format!("messages are nested more than {MESSAGE_DEPTH_MAX} levels deep"),
            );
            let position = reason.strip_prefix(name).and_then(|rest| rest.strip_prefix(':'));
            position.map_or_else(|| error.to_string(), |rest| format!("line {rest}"))
        })?;
        // The linker searches all source locations for each option and each error.
        let file = FileDescriptorProto { source_code_info: None, ..file.into() };
        Ok(Box::new(Self { file, encoded: None }))
    }

    /// Repeats the public imports of the file's public imports: the linker sees only one level.
    fn inherit_public_imports(&mut self, pool: &DescriptorPool) {
        let file = &mut self.file;
        let inherited: BTreeSet<_> = (file.public_dependency.iter())
            .filter_map(|index| file.dependency.get(usize::try_from(*index).ok()?))
            .filter_map(|name| pool.get_file_by_name(name))
            .flat_map(|imported| Vec::from_iter(imported.public_dependencies()))
            .map(|public| public.name().to_owned())
            .filter(|name| !file.dependency.contains(name))
            .collect();
        let indexes = (0..).skip(file.dependency.len()).take(inherited.len());
        let addition = FileDescriptorProto {
            public_dependency: indexes.collect(),
            dependency: inherited.into_iter().collect(),
            ..FileDescriptorProto::default()
        };
        if let Some(encoded) = &mut self.encoded {
            encoded.extend(addition.encode_to_vec());
        }
        file.dependency.extend(addition.dependency);
        file.public_dependency.extend(addition.public_dependency);
    }

    fn link(
        mut self,
        pool: &mut DescriptorPool,
        extensions: &mut Extensions,
    ) -> Result<Undeclared, String> {
        structure::check(&self.file, self.encoded.is_none(), extensions)?;
        let undeclared = Undeclared::extract(&mut self.file, pool);
        match self.encoded {
            Some(encoded) => pool.decode_file_descriptor_proto(encoded.as_slice()),
            None => pool.add_file_descriptor_proto(self.file),
        }
        .map_err(|error| error.to_string())?;
        Ok(undeclared)
    }
}

/// An encoded file descriptor with another name and without source locations.
fn renamed(descriptor: &[u8], name: &str) -> Option<Vec<u8>> {
    let mut result = Vec::with_capacity(descriptor.len());
    let mut input = Input(descriptor);
    while !input.0.is_empty() {
        let start = input.0;
        let key = input.varint().ok()?;
        let length = input.varint().ok()?;
        match key & 7 {
            0 => {}
            2 => _ = input.take(length).ok()?,
            _ => return None,
        }
        if key >> 3 != SOURCE_CODE_INFO_FIELD {
            result.extend_from_slice(&start[..start.len() - input.0.len()]);
        }
    }
    // The last occurrence of a field counts.
    prost::encoding::string::encode(NAME_FIELD, &name.to_owned(), &mut result);
    Some(result)
}
