const PATHS = {
  overview: "M1.5 8h3l2-5 3 10 2-5h3",
  graph: "M1.5 6h4v4h-4zM10.5 2h4v4h-4zM10.5 10h4v4h-4zM5.5 8H8m2.5-4H8v8h2.5",
  topic: "M1.5 4.5h13v7h-13zM5 4.5v7M8.5 4.5v7",
  group: "M6 2.5a2.5 2.5 0 1 0 .01 0M1.5 14c0-5 9-5 9 0M11 3c2 1 2 3 0 4m1.5 3q2 1 2 4",
  schema: "M6 2C2 2 6 8 2 8c4 0 0 6 4 6m4-12c4 0 0 6 4 6-4 0 0 6-4 6",
  query: "M4 2.5 13 8l-9 5.5z",
  job: "M13.5 8A5.5 5.5 0 1 1 11.5 3.75M12 1.25v3H9M6.75 6v4L10 8z",
  letter: "M1.5 3.5h13v9h-13zM2 4l6 5 6-5",
  sql: "m2 4 4 4-4 4m6 0h6",
  table: "M2 2.5h12v11H2zM2 6.5h12M6.5 2.5v11",
  other: "M8 3a5 5 0 1 0 .01 0",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name, x, y }: { name: IconName; x?: number; y?: number }) {
  return (
    <svg class="icon" x={x} y={y} width="16" height="16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
