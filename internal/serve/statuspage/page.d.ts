// What page.js offers to history.js.

declare function $(selector: string, within?: ParentNode): HTMLElement;
declare function put(element: HTMLElement, text: string): void;
declare function number(n: number): string;
declare function span(seconds: number): string;
declare function when(time?: string): string;
declare function byPlace(item: unknown, index: number): number;
declare const timeOfDay: Intl.DateTimeFormat;

declare function list<T>(
  parent: HTMLElement,
  template: string,
  items: T[],
  keyOf: (item: T, index: number) => unknown,
  fill: (element: HTMLElement, item: T) => void,
): void;
