//! Compressed batches with `ottla.produce.validation=header`, against uncompressed ones of the same stored size, and
//! against the default, which decompresses them.

use std::path::Path as FilePath;

use ottla_protocol::compression::Compression;

use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::error::{BenchError, Result};
use crate::produce::Load;
use crate::sample::Target;
use crate::server::{Server, free_address};
use crate::testbed::{Testbed, timestamp_ms};

/// The codecs, in the order of the table.
pub(crate) const CODECS: [Compression; 4] = [
    Compression::Lz4,
    Compression::Snappy,
    Compression::Zstd,
    Compression::Gzip,
];
/// Size of the records in a batch before compression.
const RECORDS_LEN: usize = 64 << 10;
/// Decompressing takes so long that this fraction of the load is enough.
const DECOMPRESSED_FRACTION: usize = 4;

/// Starts a second broker, which checks only headers.
pub(crate) fn start(like: &Testbed, program: &FilePath) -> Result<Testbed> {
    let address = free_address()?;
    let data = like.scratch.join(format!("header-{}", address.port()));
    let properties = vec![
        format!("listeners=PLAINTEXT://{address}"),
        "ottla.produce.validation=header".into(),
    ];
    let broker = Server::broker_with(properties, address, program, &data, &like.placement)?;
    like.beside(broker, data)
}

/// A case for each codec. `by_header` is the result of [`start`].
pub(crate) fn cases<'a>(by_records: &'a Testbed, by_header: &'a Testbed) -> Result<Vec<Case<'a>>> {
    let case = |codec: Compression| {
        let now = timestamp_ms();
        let compressed = batch::compressed(codec, RECORDS_LEN, now);
        let compressed = compressed.ok_or_else(|| BenchError::Usage("cannot compress".into()))?;
        // Not every size is possible.
        let plain = batch::sized(compressed.len(), now);
        let plain = plain.or_else(|_| batch::sized(compressed.len() + 1, now))?;
        let side = |testbed: &'a Testbed, batch, fraction| -> Measure<'a> {
            let load = Load::of(testbed, batch, 1, 1).fraction(fraction);
            Box::new(move || testbed.broker.with_usage(load.with_broker(testbed)?))
        };
        Ok(Case {
            path: Path::Validation,
            label: codec.name().to_owned(),
            sides: vec![
                ("uncompressed", side(by_header, plain, 1)),
                ("header", side(by_header, compressed.clone(), 1)),
                (
                    "records",
                    side(by_records, compressed, DECOMPRESSED_FRACTION),
                ),
            ],
            targets: vec![Target::TimesRaw(1.15)],
        })
    };
    CODECS.into_iter().map(case).collect()
}
