// A chart of values over time.

import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { byteRate, bytes, type Format, type Numeric, time } from "../format";

const HEIGHT = 140;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);
// The canvas is not drawn again when the theme changes, so these suit both.
const COLORS = ["#3b82f6", "#e8731a", "#17a67a", "#a56de2", "#d9538c", "#a39420", "#7b8494", "#1fb0cc", "#a8704a"];
const AXIS: uPlot.Axis = {
  stroke: "#7b8494",
  font: "11px system-ui, sans-serif",
  ticks: { show: false },
  grid: { stroke: "#7b849426", width: 1 },
};

function options(labels: string[], format: Format, width: number): uPlot.Options {
  const clock = (ms: Numeric) => time(ms).slice(11, 19);
  // Without a cursor the legend has the latest values.
  const legend =
    (format: Format): uPlot.Series.Value =>
    (plot, _value, series, index) =>
      format(plot.data[series]?.at(index ?? -1));
  const withoutRepeats =
    (format: Format): uPlot.Axis.Values =>
    (_plot, ticks) =>
      ticks.map(format).map((text, index, all) => (text === all[index - 1] ? "" : text));
  return {
    width,
    height: HEIGHT,
    ms: 1,
    cursor: { y: false, drag: { x: false } },
    scales: {
      y: { range: (_plot, min, max) => [Math.min(0, min), Math.max(1, max * 1.1)] },
    },
    axes: [
      { ...AXIS, size: 24, space: 80, grid: { show: false }, values: withoutRepeats(clock) },
      {
        ...AXIS,
        size: 72,
        space: 22,
        ...([bytes, byteRate].includes(format) && { incrs: POWERS_OF_TWO }),
        values: withoutRepeats(format),
      },
    ],
    series: [
      { label: "At", value: legend(clock) },
      ...labels.map((label, index) => {
        const stroke = COLORS[index % COLORS.length];
        return { label, stroke, fill: `${stroke}14`, width: 1.5, points: { space: 40 }, value: legend(format) };
      }),
    ],
  };
}

interface Props<T> {
  title: string;
  samples: T[];
  series: Record<string, (sample: T) => Numeric>;
  format: Format;
}

export function Chart<T extends { time: number }>({ title, samples, series, format }: Props<T>) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const labels = Object.keys(series);

  useLayoutEffect(() => {
    const element = container.current;
    if (!element) return;
    const created = new uPlot(options(labels, format, element.clientWidth), undefined, element);
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [labels.join()]);

  useLayoutEffect(() => {
    const values = Object.values(series).map((value) => samples.map(value).map((y) => (y == null ? null : Number(y))));
    plot.current?.setData([samples.map((sample) => sample.time), ...values]);
  }, [samples, labels.join()]);

  return (
    <figure class="card">
      <figcaption>{title}</figcaption>
      <div ref={container} />
    </figure>
  );
}
