// Bundles the page into the files that the binary embeds. With --check it only compares them.

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const OUTPUT = "../crates/console/static";
const BANNER = "/* @generated from web/ by `cargo xtask console`. Notices of the libraries: licenses.txt */";

function licenses() {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
  return Object.entries(packages)
    .filter(([folder, { dev }]) => folder && !dev)
    .map(
      ([folder, { version }]) =>
        `${folder.replace("node_modules/", "")} ${version}\n\n${readFileSync(`${folder}/LICENSE`)}`,
    )
    .join("\n\n");
}

const { outputFiles } = await build({
  entryPoints: ["src/console.tsx", "src/console.css", "src/index.html", "src/icon.svg"],
  loader: { ".html": "copy", ".svg": "copy" },
  banner: { js: BANNER, css: BANNER },
  target: ["chrome123", "firefox120", "safari17.5"],
  legalComments: "none",
  bundle: true,
  minify: true,
  outdir: OUTPUT,
  write: false,
});

for (const { path, text } of [...outputFiles, { path: `${OUTPUT}/licenses.txt`, text: licenses() }]) {
  if (existsSync(path) && readFileSync(path, "utf8") === text) continue;

  if (process.argv.includes("--check")) {
    console.error(`${path} is out of date; run \`cargo xtask console\``);
    process.exitCode = 1;
  } else {
    writeFileSync(path, text);
  }
}
