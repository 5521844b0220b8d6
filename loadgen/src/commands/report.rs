//! `loadgen report`: writes the page of a run again, or shows the percentiles in HDR files.

use std::path::PathBuf;

use clap::Args;
use loadgen_record::hdr::{HdrFile, TimeUnit, read_files};
use loadgen_record::{Error, Exit, is_run, search};
use loadgen_report::comparison::{FileGroup, Side as _, disturbed_files, file_notes, percentile_table};
use loadgen_report::{write_percentiles, write_report};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  loadgen report results                  a new report.html for each run in this folder
  loadgen report mine.hgrm --unit ms      a table of percentiles, and a chart in mine.hgrm.html

A log can hold several histograms, each with a tag. `loadgen compare` compares each with the baseline's \
histogram of the same tag, and its rules check all tags unless you pass --tag. Each file counts as one run, \
unless you pass --sum. If lines are missing from one of loadgen's own logs, its figures get a *, and rules \
about them are undecided.

A table of percentiles may be a CSV file. If a table lacks a percentile, loadgen uses the next higher one. So \
compare only tables that list the same percentiles.

loadgen rejects files over 512 MiB, and logs in the formats V0 and DoubleHistogram. HistogramLogProcessor \
converts those two formats to .hgrm.")]
pub(crate) struct ReportArgs {
    /// Runs, .hlog or .hgrm files, or folders to search for them
    #[arg(required = true, value_name = "RUN")]
    runs: Vec<PathBuf>,
    /// Where to write the page of HDR files [default: the first file's name, and .html]
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    #[command(flatten)]
    files: FileArgs,
}

/// How to read HDR files.
#[derive(Debug, Args)]
#[command(next_help_heading = "HDR files")]
pub(super) struct FileArgs {
    /// The unit of files that state none: ns, us, ms or s. One for all, or one for each of them
    #[arg(long, value_name = "UNIT", value_delimiter = ',')]
    unit: Vec<TimeUnit>,
    /// Use only this tag of each log, such as acquire or release in loadgen's own. Of several, each log uses the
    /// first that it has
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    tag: Vec<String>,
    /// Add the files of a side up, as those of several load generators in one run
    #[arg(long)]
    sum: bool,
}

impl FileArgs {
    /// Whether an option asks for the histograms of a run, rather than its results.
    pub(super) const fn wants_histograms(&self) -> bool {
        !self.tag.is_empty() || self.sum
    }

    /// Reads the files before the position `split`, and those from there on.
    pub(super) fn read(&self, paths: &[PathBuf], split: usize) -> Result<[Vec<HdrFile>; 2], Error> {
        let mut files = read_files(paths, &self.unit)?;
        if !self.tag.is_empty() {
            files.iter_mut().try_for_each(|file| file.keep_tag(&self.tag))?;
        }
        let second = files.split_off(split);
        let mut sides = [files, second];
        if self.sum || !sides[1].is_empty() {
            HdrFile::tell_phases_apart(&mut sides);
        }
        Ok(sides.map(|side| if self.sum { HdrFile::sum(&side).into_iter().collect() } else { side }))
    }
}

pub(super) fn run(args: &ReportArgs) -> Result<Exit, Error> {
    let (runs, paths): (Vec<_>, Vec<_>) =
        search(&args.runs)?.into_iter().partition(|path| is_run(path) && !args.files.wants_histograms());
    if paths.is_empty() && args.html.is_some() {
        return Err("--html is for HDR files; the page of a run is report.html in its folder".into());
    }
    for run in &runs {
        say!("{}", write_report(run)?.display());
    }
    let Some(first) = paths.first() else { return Ok(Exit::Fine) };
    let [files, _] = args.files.read(&paths, paths.len())?;
    let groups = FileGroup::by_tag(&files.chunks(1).collect::<Vec<_>>(), false);
    let table = percentile_table(&groups, false, false);
    let notes = [disturbed_files(&files), file_notes(&groups, &table)].concat();
    let doubt = FileGroup::marks(&groups).map(|marks| marks.sentence());
    say!("{table}\n{}", notes.iter().chain(&doubt).map(|note| format!("{note}\n")).collect::<String>());
    let beside = || {
        let mut name = first.components().as_path().as_os_str().to_owned();
        name.push(".html");
        PathBuf::from(name)
    };
    let page = args.html.clone().unwrap_or_else(beside);
    write_percentiles(&groups, &table, &notes, doubt, &page)
        .map_err(|error| format!("{error}; name another file with --html"))?;
    say!("{}", page.display());
    Ok(Exit::Fine)
}
